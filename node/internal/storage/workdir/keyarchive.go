package workdir

import (
	"archive/tar"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path"
	"syscall"

	"holdfast/internal/lazyregexp"
)

// These bound the work that a task's outputs can cause outside its own limits.
const (
	maxSearchedArchives = 16
	maxSearchedBytes    = 8 << 20 // of each, both before and after decompression
)

// tarName leaves out the formats that can take much memory or time to decompress.
var tarName = lazyregexp.New(`\.(tar|tar\.gz|tgz)$`)

// warnOfArchivedLink names an archive that has the link to the key table instead of its content, as after "tar cf x.tar .".
func warnOfArchivedLink(root *os.Root, archives []string) string {
	for _, name := range archives {
		if holdsKeyLink(root, name) {
			return fmt.Sprintf("the archive %.100q has %s only as a link: if you need that table, archive a copy of it or use tar -h", name, keyTableName)
		}
	}
	return ""
}

// holdsKeyLink reports whether it finds the link within maxSearchedBytes.
func holdsKeyLink(root *os.Root, name string) bool {
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false // storing the outputs reports it
	}
	defer f.Close()
	// A tar.Reader seeks past the files' content, so only the headers of a plain archive count.
	var archive io.Reader = struct {
		io.Reader
		io.Seeker
	}{io.LimitReader(f, maxSearchedBytes), f}
	if path.Ext(name) != ".tar" {
		plain, err := gzip.NewReader(archive)
		if err != nil {
			return false
		}
		archive = io.LimitReader(plain, maxSearchedBytes)
	}
	entries := tar.NewReader(archive)
	for {
		h, err := entries.Next()
		if err != nil {
			return false
		}
		if h.Linkname == keyTableTarget {
			return true
		}
	}
}
