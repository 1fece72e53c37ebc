package mcpserver

import (
	"archive/tar"
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"
)

func TestFilterLeavesNoLinkToADroppedFile(t *testing.T) {
	var source bytes.Buffer
	archive := tar.NewWriter(&source)
	for _, h := range []tar.Header{
		{Name: "dropped.tmp", Typeflag: tar.TypeReg},
		{Name: "kept.txt", Typeflag: tar.TypeReg},
		{Name: "to-dropped.txt", Typeflag: tar.TypeLink, Linkname: "dropped.tmp"},
		{Name: "to-kept.txt", Typeflag: tar.TypeLink, Linkname: "kept.txt"},
	} {
		if err := archive.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
	}
	filter := &tarFilter{keeps: func(name string) bool { return strings.HasSuffix(name, ".txt") }}
	filtered := filter.apply(io.NopCloser(&source))
	count, _, err := countFiles(filtered)
	filtered.Close()
	if err != nil || count != 2 || !slices.Equal(filter.unlinked, []string{"to-dropped.txt"}) {
		t.Errorf("it kept %d files, and left %q to be copied apart: %v", count, filter.unlinked, err)
	}
}
