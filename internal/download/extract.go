package download

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"holdfast/client"
	"holdfast/client/blob"
)

// Extractor unpacks archives of outputs into local directories.
type Extractor struct {
	// Progress receives the bytes of every archive, of several at once.
	Progress io.Writer
	// BeforeMerge, if set, may remove staged files before they replace those of a directory that exists.
	BeforeMerge func(staging *os.Root, dir string) error
}

// Download extracts an archive into dir, replacing files of the same names. It
// changes nothing until the whole archive has arrived and is within outputs.
func (e Extractor) Download(ctx context.Context, cl *client.Client, archive client.Blob, outputs []string, dir string) (got blob.Stats, err error) {
	r, err := cl.OpenBlob(ctx, archive)
	if err != nil {
		return got, err
	}
	defer r.Close()
	return e.Extract(r, archive.Size, outputs, dir)
}

// Extract is Download for an archive that is open.
func (e Extractor) Extract(r io.Reader, size int64, outputs []string, dir string) (got blob.Stats, err error) {
	dir = filepath.Clean(dir)
	_, err = os.Lstat(dir)
	isNew := err != nil
	limits := blob.ExtractOptions{MaxBytes: 64 * size, AnyName: true} // hard links may have to be copied
	for _, output := range outputs {
		limits.Paths = append(limits.Paths, path.Clean(output))
	}
	// The user may have linked an output's directory to a disk that has the space.
	disk, mode := dir, fs.FileMode(0o700)
	if isNew {
		disk, mode = filepath.Dir(dir), 0o755 // the staging directory will become dir
	} else if len(outputs) > 0 {
		first, _, _ := strings.Cut(limits.Paths[0], "/")
		if LinksToDir(filepath.Join(dir, first)) {
			disk = filepath.Join(dir, first)
		}
	}
	name := filepath.Join(disk, ".holdfast-"+rand.Text())
	if err := os.MkdirAll(name, mode); err != nil {
		return got, err
	}
	defer os.RemoveAll(name)
	staging, err := os.OpenRoot(name)
	if err != nil {
		return got, err
	}
	defer staging.Close()
	if got, err = blob.Extract(staging, io.TeeReader(r, e.Progress), limits); err != nil {
		if errors.Is(err, blob.ErrUnsafe) || errors.Is(err, syscall.EILSEQ) { // as for a name that this system cannot have
			err = fmt.Errorf("%w; without --to, 'holdfast files' writes the outputs as a tar", err)
		}
		return got, err
	}
	if isNew {
		staging.Close() // Windows renames no directory that is open
		return got, moveToNew(name, dir, got)
	}
	if e.BeforeMerge != nil {
		if err := e.BeforeMerge(staging, dir); err != nil {
			return got, err
		}
	}
	return got, merge(staging, dir, outputs)
}

// moveToNew gives a directory a name that was free. An empty one stays behind.
func moveToNew(staged, dir string, got blob.Stats) error {
	if got.Files == 0 {
		entries, err := os.ReadDir(staged)
		if len(entries) == 0 {
			return err
		}
	}
	err := os.Rename(staged, dir)
	if errors.Is(err, fs.ErrExist) { // another download has made it meanwhile
		return Merge(staged, dir)
	}
	return err
}

// Merge moves everything in one directory into another.
func Merge(from, dir string) error {
	root, err := os.OpenRoot(from)
	if err != nil {
		return err
	}
	defer root.Close()
	return merge(root, dir, nil)
}

func merge(from *os.Root, dir string, outputs []string) error {
	moves, err := PlanMerge(from, dir, outputs)
	for i := 0; err == nil && i < len(moves); i++ {
		err = MoveEntry(from, moves[i], dir)
	}
	return err
}

// LinksToDir reports whether a name is a symbolic link to a directory.
func LinksToDir(name string) bool {
	_, notLink := os.Readlink(name)
	info, err := os.Stat(name)
	return notLink == nil && err == nil && info.IsDir()
}

// PlanMerge lists the entries to move so that dir has everything in from. It follows
// a link in dir only on the way to one of outputs, which the user named.
func PlanMerge(from *os.Root, dir string, outputs []string) (moves []string, err error) {
	err = fs.WalkDir(blob.FS(from), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		local := filepath.Join(dir, name)
		old, err := os.Lstat(local)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return err
		case entry.IsDir() && old.IsDir():
			return nil
		case entry.IsDir() && LinksToDir(local) && slices.ContainsFunc(outputs, func(output string) bool { return blob.Within(path.Clean(output), name) }):
			return checkFill(local, name, outputs)
		case old.IsDir() || entry.IsDir():
			return fmt.Errorf("%q is in the way: a file or link cannot replace a directory, or the reverse", name)
		}
		if moves = append(moves, name); entry.IsDir() {
			return fs.SkipDir
		}
		return nil
	})
	return moves, err
}

// checkFill refuses to fill a link that an earlier download may have made, such as
// latest -> v3, because that would overwrite the older results.
func checkFill(local, name string, outputs []string) error {
	target, err := os.Readlink(local)
	bare := slices.ContainsFunc(outputs, func(output string) bool { return path.Clean(output) == name && !strings.HasSuffix(output, "/") })
	if err == nil && bare && filepath.IsLocal(filepath.Join(path.Dir(name), target)) && !filepath.IsAbs(target) {
		return fmt.Errorf("%q is a link to %q, whose files would be overwritten: remove it, or declare the output as %q to fill it", name, target, name+"/")
	}
	return err
}

// MoveEntry moves an entry to the same path in dir, which may be on another disk.
func MoveEntry(from *os.Root, name, dir string) error {
	target := filepath.Join(dir, name)
	if os.Rename(filepath.Join(from.Name(), name), target) == nil {
		return nil
	}
	parent, err := from.OpenRoot(path.Dir(name))
	if err != nil {
		return err
	}
	defer parent.Close()
	to, err := os.OpenRoot(filepath.Dir(target))
	if err != nil {
		return err
	}
	defer to.Close()
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		w.CloseWithError(blob.Pack(parent, blob.PackOptions{Paths: []string{path.Base(name)}, Snapshot: true, Sparse: true})(w))
	}()
	_, err = blob.Extract(to, r, blob.ExtractOptions{Snapshot: true, Replace: true}) // its links were checked on arrival
	return err
}
