package manager

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"io"
	"iter"
	"path"
	"path/filepath"
	"strings"

	"holdfast/internal/safetar"
	"holdfast/node/internal/work/jobs"
)

// maxHoleBytes bounds what the holes of sparse files add to an archive's size, since each is read as zeros.
const maxHoleBytes = 16 << 30

// origin is a tar in which found items, or their files, are: one task's outputs, or an uploaded
// directory. Its content is untrusted.
type origin struct {
	label string   // starts the names in errors
	dir   string   // for a task of an array, its directory and a slash
	key   jobs.Key // likewise
	open  func(context.Context) (_ io.Reader, size int64, _ error)
}

func (o *origin) name(file string) string { return o.label + o.dir + file }

// cursor is at one entry of an origin.
type cursor struct {
	*tar.Header // nil at the end; its Name is clean
	ctx         context.Context
	origin      *origin
	tar         *tar.Reader
	bytesLeft   int64
}

func (o *origin) start(ctx context.Context) (*cursor, error) {
	r, size, err := o.open(ctx)
	if err != nil {
		return nil, err
	}
	c := &cursor{ctx: ctx, origin: o, tar: tar.NewReader(bufio.NewReader(r)), bytesLeft: size + maxHoleBytes}
	return c, c.next()
}

func (c *cursor) next() (err error) {
	c.Header, err = c.tar.Next()
	switch {
	case err == io.EOF:
		return nil
	case err != nil:
		c.Header = nil
		return c.explain(err)
	}
	c.Name = path.Clean(safetar.TrimName(c.Name))
	if c.Typeflag != tar.TypeReg {
		c.Size = 0
	}
	return c.ctx.Err()
}

// explain tells an archive's own faults from those of the store, which may pass.
func (c *cursor) explain(err error) error {
	if errors.Is(err, tar.ErrHeader) || errors.Is(err, tar.ErrFieldTooLong) || errors.Is(err, tar.ErrInsecurePath) || errors.Is(err, io.ErrUnexpectedEOF) {
		return invalid("%s is not a valid archive: %s", c.origin.name(""), err)
	}
	return err
}

func (c *cursor) isDir() bool { return c.Typeflag == tar.TypeDir }

// isFile is false at the first entry within a directory of that name.
func (c *cursor) isFile(name string) bool { return c.Name == name && c.Typeflag == tar.TypeReg }

func (c *cursor) isWithin(dir string) bool {
	return c.Header != nil && (dir == "." || c.Name == dir || strings.HasPrefix(c.Name, dir+"/"))
}

// copyTo writes the entry's content, and moves on.
func (c *cursor) copyTo(w io.Writer) error {
	if c.bytesLeft -= c.Size; c.bytesLeft < 0 {
		return invalid("%.300q: the holes of sparse files take more than %d GiB", c.origin.name(c.Name), maxHoleBytes>>30)
	}
	if _, err := io.CopyN(w, c.tar, c.Size); err != nil {
		return c.explain(err)
	}
	return c.next()
}

// readAll is copyTo for an entry whose size the caller has checked.
func (c *cursor) readAll() ([]byte, error) {
	data := make([]byte, c.Size)
	if _, err := io.ReadFull(c.tar, data); err != nil {
		return nil, c.explain(err)
	}
	return data, c.next()
}

// target returns where a link leads, as a path of the archive. It is "" for other entries.
func (c *cursor) target() string {
	switch {
	case c.Typeflag == tar.TypeLink:
		return path.Clean(safetar.TrimName(c.Linkname))
	case c.Typeflag != tar.TypeSymlink:
		return ""
	case path.IsAbs(c.Linkname):
		return c.Linkname
	}
	return path.Join(path.Dir(c.Name), c.Linkname)
}

// copyEntry adds the entry to the tar of a directory that it is within, and moves on.
func (c *cursor) copyEntry(tree *tar.Writer, dir string) error {
	if c.Name == dir {
		return c.next()
	}
	h := &tar.Header{Typeflag: c.Typeflag, Name: strings.TrimPrefix(c.Name, dir+"/"), Mode: c.Mode & 0o777, Size: c.Size, Linkname: c.Linkname}
	if target := c.target(); target != "" && !path.IsAbs(target) && dir != "." {
		below, within := strings.CutPrefix(target+"/", dir+"/")
		if !within {
			return invalid("the link %.300q leads out of its item's directory: copy the file instead", c.origin.name(c.Name))
		}
		if c.Typeflag == tar.TypeLink {
			h.Linkname = strings.TrimSuffix(below, "/")
		} else if direct, err := filepath.Rel(path.Dir(c.Name), target); err == nil { // the directory may get another name
			h.Linkname = filepath.ToSlash(direct)
		}
	}
	if err := tree.WriteHeader(h); err != nil {
		return err
	}
	return c.copyTo(tree)
}

// fromTop yields a, a/b and a/b/c for a/b/c.
func fromTop(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := range len(name) {
			if name[i] == '/' && !yield(name[:i]) {
				return
			}
		}
		yield(name)
	}
}
