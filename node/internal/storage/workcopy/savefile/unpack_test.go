package savefile

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/client/blob"
	"holdfast/internal/safetar"
)

func tarOf(t *testing.T, headers ...tar.Header) io.Reader {
	t.Helper()
	var buf bytes.Buffer
	w := tar.NewWriter(&buf)
	for _, h := range headers {
		must(t, w.WriteHeader(&h))
	}
	must(t, w.Close())
	return &buf
}

func TestUnpackStaysInItsLayer(t *testing.T) {
	outside := t.TempDir()
	scriptIn(t, outside, "echo kept >f; chmod 600 f; chmod 700 .")
	const state = "stat -c '%n %a %h %y' . *"
	before := scriptIn(t, outside, state)
	link := tar.Header{Typeflag: tar.TypeSymlink, Name: "out", Linkname: outside}
	fileLink := tar.Header{Typeflag: tar.TypeSymlink, Name: "out", Linkname: filepath.Join(outside, "f")}
	for what, headers := range map[string][]tar.Header{
		"a parent's name":            {{Name: "../f"}},
		"an absolute name":           {{Name: filepath.Join(outside, "new")}},
		"a file below a link":        {link, {Name: "out/new"}},
		"a file over a link":         {fileLink, {Name: "out"}},
		"a directory over a link":    {link, {Typeflag: tar.TypeDir, Name: "out", Mode: 0o777}},
		"a hard link through a link": {link, {Typeflag: tar.TypeLink, Name: "h", Linkname: "out/f"}},
		"a hard link to a link":      {fileLink, {Typeflag: tar.TypeLink, Name: "h", Linkname: "out"}},
		"a hard link to a parent":    {{Typeflag: tar.TypeLink, Name: "h", Linkname: "../f"}},
		"a device":                   {{Typeflag: tar.TypeChar, Name: "null", Devmajor: 1, Devminor: 3}},
		"a path that is too deep":    {{Name: strings.Repeat("d/", safetar.MaxDepth+1) + "f"}},
	} {
		if err := Unpack(openDir(t, t.TempDir()), tarOf(t, headers...), UnpackOptions{}); err == nil {
			t.Errorf("%s was accepted", what)
		}
		if after := scriptIn(t, outside, state); after != before {
			t.Fatalf("%s changed\n%s\nto\n%s", what, before, after)
		}
	}
}

func TestUnpackSetsOnlyUserAttributes(t *testing.T) {
	needRoot(t)
	records := map[string]string{}
	refused := []string{redirectAttr, opaqueAttr, "user.overlay.opaque", "security.note"}
	for _, name := range append(refused, "user.note") {
		records[attrRecord+name] = "y"
	}
	layer := t.TempDir()
	must(t, Unpack(openDir(t, layer), tarOf(t, tar.Header{Typeflag: tar.TypeDir, Name: "./d/", Mode: 0o755, PAXRecords: records}), UnpackOptions{Overlay: true}))
	dir := fdOf(openDir(t, filepath.Join(layer, "work/d")))
	for _, name := range refused {
		if attribute(dir, name) != "" {
			t.Errorf("the save set %s", name)
		}
	}
	if attribute(dir, "user.note") != "y" {
		t.Error("user.note is missing")
	}
}

// Saves of level 3 were read without a freeze.
func TestUnpackPrefersAFileToItsWhiteout(t *testing.T) {
	needRoot(t)
	layer := t.TempDir()
	save := tarOf(t,
		tar.Header{Name: SystemPrefix + ".wh.d"}, tar.Header{Name: SystemPrefix + ".wh.f"},
		tar.Header{Name: SystemPrefix + "d", Typeflag: tar.TypeDir, Mode: 0o755}, tar.Header{Name: SystemPrefix + "f"},
	)
	must(t, Unpack(openDir(t, layer), save, UnpackOptions{Overlay: true}))
	scriptIn(t, layer, "test -d d; test -f f")
}

func TestUnpackChargesDirectoriesWithoutEntries(t *testing.T) {
	var headers []tar.Header
	for i := range 5 {
		headers = append(headers, tar.Header{Name: fmt.Sprint(i, strings.Repeat("/d", 300))})
	}
	layer, reserved := t.TempDir(), int64(0)
	err := Unpack(openDir(t, layer), tarOf(t, headers...), UnpackOptions{MaxInodes: 1100, ReserveInodes: func(n int64) error {
		reserved += n
		return nil
	}})
	if created := scriptIn(t, layer, "find . -mindepth 1 | wc -l"); !errors.Is(err, blob.ErrDoesNotFit) || created != "1100\n" || reserved != 2*reserveBatch {
		t.Errorf("created %q, reserved %d: %v", created, reserved, err)
	}
}

func TestIndexDoesNotKeepPAXRecords(t *testing.T) {
	var headers []tar.Header
	for i := range 30 {
		headers = append(headers, tar.Header{Name: fmt.Sprint("ü", i), PAXRecords: map[string]string{"comment": strings.Repeat("x", 1_000_000)}})
	}
	file := filepath.Join(t.TempDir(), "save")
	must(t, os.WriteFile(file, tarOf(t, headers...).(*bytes.Buffer).Bytes(), 0o600))
	before := liveHeap()
	index, err := UnpackIndexed(openDir(t, t.TempDir()), openDir(t, file), nil, UnpackOptions{})
	must(t, err)
	if grown := liveHeap() - before; len(index.entries) != 30 || grown > 5<<20 {
		t.Errorf("an index of %d entries takes %d MiB", len(index.entries), grown>>20)
	}
}

func TestRootOnlySaveTreatsWorkLikeAnyName(t *testing.T) {
	needRoot(t)
	const list = `find . -mindepth 1 ! -type c -printf '%p %y %m %n %U\n' -o -type c -print | sort`
	for _, tree := range []string{"touch a", "ln -s a work", "mknod work c 0 0", "mkdir -m 750 work; chown 7 work; touch work/a; ln work/a z"} {
		upper, restored, store := t.TempDir(), t.TempDir(), new(chunkStore)
		want := scriptIn(t, upper, tree+"; "+list)
		o := store.options()
		o.Owners = true
		save := store.packWith(t, new(Packer), Layers{Upper: openDir(t, upper), Writable: true, RootOnly: true}, o)
		must(t, Unpack(openDir(t, restored), store.read(save.Chunks), UnpackOptions{Overlay: true, Owners: true}))
		if got := scriptIn(t, restored, list); got != want {
			t.Errorf("%s: restored\n%s\nwant\n%s", tree, got, want)
		}
	}
}
