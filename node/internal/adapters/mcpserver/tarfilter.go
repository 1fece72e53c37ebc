package mcpserver

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
)

// tarFilter keeps some entries of an archive. Its results are complete once that has been read.
type tarFilter struct {
	keeps    func(name string) bool
	reaches  func(name string) bool // reports whether the copy has a symbolic link's target
	matched  bool
	unlinked []string // hard links to entries that it has dropped, which it drops too
	strays   []string // symbolic links that it has dropped, because the copy lacks their targets
}

// apply returns the archive itself for a nil filter.
func (f *tarFilter) apply(archive io.ReadCloser) io.ReadCloser {
	if f == nil {
		return archive
	}
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		err := f.copy(tar.NewWriter(w), tar.NewReader(archive))
		if err == nil { // its sender may still report a failure
			_, err = io.Copy(io.Discard, archive)
		}
		w.CloseWithError(err)
	}()
	return filteredArchive{r, archive, done}
}

func (f *tarFilter) copy(to *tar.Writer, from *tar.Reader) error {
	f.unlinked, f.strays = nil, nil
	for {
		h, err := from.Next()
		if err == io.EOF {
			return to.Close()
		}
		if err != nil {
			return err
		}
		name := path.Clean(h.Name)
		if name == "." || !f.keeps(name) {
			continue
		}
		f.matched = true
		if f.isStray(h) {
			if len(f.strays) == maxWrites {
				return fmt.Errorf("over %d of its files are links that lead out of the outputs", maxWrites)
			}
			f.strays = append(f.strays, name)
			continue
		}
		if h.Typeflag == tar.TypeLink && !f.keeps(path.Clean(h.Linkname)) {
			if len(f.unlinked) == maxWrites {
				return fmt.Errorf("over %d of its files are hard links to others", maxWrites)
			}
			f.unlinked = append(f.unlinked, name)
			continue
		}
		if err := to.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.Copy(to, from); err != nil {
			return err
		}
	}
}

// isStray reports whether an entry is a link that would be broken in the copy, or lead to another file there.
func (f *tarFilter) isStray(h *tar.Header) bool {
	if h.Typeflag != tar.TypeSymlink {
		return false
	}
	target := path.Join(path.Dir(h.Name), h.Linkname)
	return path.IsAbs(h.Linkname) || !filepath.IsLocal(target) || !f.reaches(target)
}

type filteredArchive struct {
	*io.PipeReader
	source io.Closer
	done   <-chan struct{}
}

// Close waits for the filter's goroutine.
func (a filteredArchive) Close() error {
	err := errors.Join(a.PipeReader.Close(), a.source.Close())
	<-a.done
	return err
}
