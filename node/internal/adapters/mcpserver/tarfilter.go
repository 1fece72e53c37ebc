package mcpserver

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"path"
)

// tarFilter keeps some entries of an archive. Its results are complete once that has been read.
type tarFilter struct {
	keeps    func(name string) bool
	matched  bool
	unlinked []string // hard links to entries that it has dropped, which it drops too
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
		w.CloseWithError(f.copy(tar.NewWriter(w), tar.NewReader(archive)))
	}()
	return filteredArchive{r, archive, done}
}

func (f *tarFilter) copy(to *tar.Writer, from *tar.Reader) error {
	f.unlinked = nil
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
