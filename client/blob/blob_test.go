package blob

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func tempRoot(t testing.TB) *os.Root {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	root, err := os.OpenRoot(dir)
	must(t, err)
	t.Cleanup(func() { root.Close() })
	return root
}

func archiveOf(headers ...tar.Header) (*bytes.Buffer, error) {
	var buf bytes.Buffer
	w := tar.NewWriter(&buf)
	for _, h := range headers {
		if err := w.WriteHeader(&h); err != nil {
			return nil, err
		}
	}
	return &buf, nil
}

func link(name, target string) tar.Header {
	return tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target}
}

func TestExtractRefuses(t *testing.T) {
	for name, headers := range map[string][]tar.Header{
		"parent":         {{Name: "out/../../x"}},
		"absolute":       {{Name: "/out/x"}},
		"undeclared":     {{Name: "outer"}},
		"escape code":    {{Name: "out/\x1b[2J"}},
		"backslash":      {{Name: `out/..\x`}},
		"device":         {{Name: "out/x", Typeflag: tar.TypeChar}},
		"hard link":      {{Name: "out/x", Typeflag: tar.TypeLink, Linkname: "y"}},
		"bomb":           {{Name: "out/x", Size: 1 << 40}},
		"absolute link":  {link("out/x", "/y")},
		"link out":       {link("out/x", "../y")},
		"chain of links": {link("out/a", "."), link("out/b", "a/..")},
		"through a link": {link("out/a", "."), link("out/a/b", "..")},
	} {
		archive, err := archiveOf(headers...)
		must(t, err)
		if _, err := Extract(tempRoot(t), archive, ExtractOptions{Paths: []string{"out"}, MaxBytes: 1 << 20}); !errors.Is(err, ErrUnsafe) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := Extract(tempRoot(t), strings.NewReader("\x1f\x8b"), ExtractOptions{}); !strings.Contains(fmt.Sprint(err), "uncompressed") {
		t.Errorf("gzip: %v", err)
	}
}

func FuzzLinksStayInside(f *testing.F) {
	f.Add("a", ".", "b", "a/..")
	f.Add("d/a", "..", "d/a/b", "../..")
	f.Add("d/a", "../b", "b", "./d/")
	f.Fuzz(func(t *testing.T, name1, target1, name2, target2 string) {
		archive, err := archiveOf(link(name1, target1), link(name2, target2))
		if err != nil {
			return
		}
		root := tempRoot(t)
		_, _ = Extract(root, archive, ExtractOptions{})
		must(t, filepath.WalkDir(root.Name(), func(path string, _ fs.DirEntry, err error) error {
			if to, err := filepath.EvalSymlinks(path); err == nil && !Within(to, root.Name()) {
				t.Errorf("%s leads to %s", path, to)
			}
			return err
		}))
	})
}

func TestRoundTrip(t *testing.T) {
	from, to := tempRoot(t), tempRoot(t)
	name := "d/größe " + strings.Repeat("x", 200)
	must(t, WriteFile(from, name, 0o600, strings.NewReader("content")))
	must(t, errors.Join(from.Chmod(name, 0o775|fs.ModeSetuid), from.Mkdir("empty", 0o750), from.Symlink("../"+name, "d/link")))
	var first, second bytes.Buffer
	must(t, Pack(from, PackOptions{})(&first))
	stats, err := Extract(to, bytes.NewReader(first.Bytes()), ExtractOptions{})
	must(t, err)
	must(t, Pack(to, PackOptions{})(&second))
	info, err := to.Stat("d/link")
	must(t, err)
	if same := first.String() == second.String(); !same || info.Mode() != 0o775 || stats.Files != 1 || stats.Bytes != 7 {
		t.Errorf("same archive %v, mode %v, %+v", same, info.Mode(), stats)
	}
	if _, err := Extract(to, &first, ExtractOptions{}); !errors.Is(err, fs.ErrExist) {
		t.Errorf("overwriting: %v", err)
	}
	if err := Pack(from, PackOptions{MaxBytes: 6})(io.Discard); !errors.Is(err, ErrUnsafe) || !errors.Is(err, ErrDoesNotFit) {
		t.Errorf("packing too much: %v", err)
	}
}

func TestChangeToOneFileKeepsLaterChunks(t *testing.T) {
	root := tempRoot(t)
	for i := range 12 {
		must(t, root.WriteFile(fmt.Sprint("f", i), bytes.Repeat([]byte{byte(i)}, 1_500_000), 0o644))
	}
	before, err := Scan(t.Context(), Pack(root, PackOptions{}), nil)
	must(t, err)
	must(t, root.WriteFile("a", []byte("shifts the rest of the archive"), 0o644))
	after, err := Scan(t.Context(), Pack(root, PackOptions{}), nil)
	must(t, err)
	if changed := slices.DeleteFunc(after, func(c Chunk) bool { return slices.Contains(before, c) }); len(changed) == 0 || len(changed) > len(before)/2 {
		t.Errorf("%d of %d chunks changed", len(changed), len(before))
	}
}
