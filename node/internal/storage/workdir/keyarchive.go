package workdir

import (
	"archive/tar"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path"
	"regexp"
	"syscall"
)

// These bound the work that a task's outputs can cause outside its own limits.
const (
	maxSearchedArchives = 16
	maxSearchedBytes    = 8 << 20 // of each, both before and after decompression
)

var tarName = regexp.MustCompile(`\.(tar|tar\.(gz|bz2|xz|zst)|tgz|tbz2?|txz|tzst)$`)

// warnOfArchivedLink names an archive that has the link to the key table instead of its content, as after "tar cf x.tar .".
func warnOfArchivedLink(root *os.Root, archives []string) string {
	for _, name := range archives {
		if mayHoldKeyLink(root, name) {
			return fmt.Sprintf("the archive %.100q may have %s only as a link: if you need that table, archive a copy of it or use tar -h", name, keyTableName)
		}
	}
	return ""
}

// mayHoldKeyLink errs towards a warning if it cannot search all of the archive.
func mayHoldKeyLink(root *os.Root, name string) bool {
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false // storing the outputs reports it
	}
	defer f.Close()
	plain := io.LimitReader(f, maxSearchedBytes)
	switch path.Ext(name) {
	case ".tar":
	case ".gz", ".tgz":
		if plain, err = gzip.NewReader(plain); err != nil {
			return false
		}
	default:
		return true // other formats can take much memory or time
	}
	limited := &io.LimitedReader{R: plain, N: maxSearchedBytes}
	entries := tar.NewReader(limited)
	hasWorkDir := false
	for {
		h, err := entries.Next()
		if err != nil {
			searchedAll := err == io.EOF && limited.N > 0
			return hasWorkDir && !searchedAll
		}
		if h.Linkname == keyTableTarget {
			return true
		}
		entry := path.Join("/", h.Name)
		hasWorkDir = hasWorkDir || entry == "/" || entry == Path
	}
}
