package blob

import (
	"archive/tar"
	"errors"
	"testing"
)

func TestEveryLinkThatStaysInsideIsExtracted(t *testing.T) {
	for target, want := range map[string]string{
		".././lib/x":       ".././lib/x",
		"..//lib/./x/":     "..//lib/./x/",
		"../lib/../lib/x":  "../lib/x",
		"../later/../x":    "../lib/x", // later is lib/sub
		"../lib/../../x":   "",
		"../top/../x":      "",
		"./../.././lib/x/": "",
	} {
		archive, err := archiveOf(link("bin/link", target), tar.Header{Name: "lib/sub", Typeflag: tar.TypeDir}, link("later", "lib/sub"), link("top", "."))
		must(t, err)
		root := tempRoot(t)
		_, err = Extract(root, archive, ExtractOptions{})
		if got, _ := root.Readlink("bin/link"); got != want || errors.Is(err, ErrUnsafe) != (want == "") {
			t.Errorf("%s became %q (%v), want %q", target, got, err, want)
		}
	}
}
