package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/internal/atomicfile"
	"holdfast/internal/bucket"
)

// Location is where backups are kept: see Directory and Bucket.
type Location interface {
	fmt.Stringer
	// put makes a file appear whole and durable, or not at all.
	put(ctx context.Context, name string, fill func(io.Writer) error) error
	// get fails with fs.ErrNotExist if there is no such file.
	get(ctx context.Context, name string) (io.ReadCloser, error)
	// list returns the files below a directory, with the times of their last writes.
	list(ctx context.Context, dir string) (map[string]time.Time, error)
	// remove goes on past files that it cannot delete, and returns the first error.
	remove(ctx context.Context, names ...string) error
}

// Directory returns a location in the file system. If spare is not nil, it is asked
// before each write whether so many bytes may be used.
func Directory(path string, spare func(bytes int64) error) Location { return directory{path, spare} }

type directory struct {
	root  string
	spare func(int64) error
}

func (d directory) String() string { return d.root }

func (d directory) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

func (d directory) put(ctx context.Context, name string, fill func(io.Writer) error) error {
	if err := makeDir(filepath.Dir(d.path(name))); err != nil {
		return err
	}
	return atomicfile.Write(d.path(name), func(w io.Writer) error { return fill(guardedWriter{ctx, w, d.spare}) })
}

// makeDir is os.MkdirAll whose directories survive a crash.
func makeDir(dir string) error {
	err := os.Mkdir(dir, 0o700)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		if err = makeDir(parent); err == nil {
			err = os.Mkdir(dir, 0o700)
		}
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(dir))
}

type guardedWriter struct {
	ctx   context.Context
	w     io.Writer
	spare func(int64) error
}

func (g guardedWriter) Write(p []byte) (int, error) {
	err := g.ctx.Err()
	if err == nil && g.spare != nil {
		err = g.spare(int64(len(p)))
	}
	if err != nil {
		return 0, err
	}
	return g.w.Write(p)
}

func (d directory) get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return os.Open(d.path(name))
}

func (d directory) list(_ context.Context, dir string) (map[string]time.Time, error) {
	files := map[string]time.Time{}
	return files, fs.WalkDir(os.DirFS(d.root), dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			var info fs.FileInfo
			if info, err = entry.Info(); err == nil {
				files[name] = info.ModTime()
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

func (d directory) remove(ctx context.Context, names ...string) (failure error) {
	for _, name := range names {
		if err := ctx.Err(); err != nil { // the lock may be lost
			return err
		}
		if err := os.Remove(d.path(name)); !errors.Is(err, fs.ErrNotExist) {
			failure = cmp.Or(failure, err)
		}
	}
	return failure
}

// Bucket returns the location of the objects whose keys start with prefix and a slash.
func Bucket(b *bucket.Bucket, prefix string) Location { return objects{b, strings.Trim(prefix, "/")} }

type objects struct {
	*bucket.Bucket
	prefix string
}

func (o objects) String() string { return "s3://" + path.Join(o.Name, o.prefix) }

func (o objects) key(name string) string { return path.Join(o.prefix, name) }

func (o objects) put(ctx context.Context, name string, fill func(io.Writer) error) error {
	r, w := io.Pipe()
	filled := make(chan struct{})
	go func() { defer close(filled); w.CloseWithError(fill(w)) }()
	defer func() { r.Close(); <-filled }()
	return o.PutStream(ctx, o.key(name), r)
}

func (o objects) get(ctx context.Context, name string) (io.ReadCloser, error) {
	body, err := o.Get(ctx, o.key(name))
	if errors.Is(err, fs.ErrNotExist) {
		err = fs.ErrNotExist // without the service's words
	}
	if err != nil {
		return nil, &fs.PathError{Op: "read", Path: name, Err: err}
	}
	return body, nil
}

func (o objects) list(ctx context.Context, dir string) (map[string]time.Time, error) {
	files, prefix := map[string]time.Time{}, o.key(dir)+"/"
	err := o.List(ctx, prefix, func(key string, written time.Time) { files[dir+"/"+strings.TrimPrefix(key, prefix)] = written })
	return files, err
}

func (o objects) remove(ctx context.Context, names ...string) error {
	var keys []string
	for _, name := range names {
		keys = append(keys, o.key(name))
	}
	_, err := o.RemoveAll(ctx, slices.Values(keys))
	return err
}
