package taskcmd

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// An archive that no node of ours would make does no harm either.
func TestUnpackHostileArchive(t *testing.T) {
	plain := func(name string) tar.Header {
		return tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o6755, Size: 2}
	}
	link := tar.Header{Typeflag: tar.TypeSymlink, Name: "files/out", Linkname: "/", Mode: 0o777}
	for name, entries := range map[string][]tar.Header{
		"up":            {plain("files/../../evil")},
		"up and down":   {plain("files/a/../../../evil")},
		"absolute":      {plain("/evil")},
		"absolute deep": {plain("files//evil/../../../evil")},
		"beside":        {plain("filesystem")},
		"a link":        {link, plain("files/out/evil")},
		"a hard link":   {{Typeflag: tar.TypeLink, Name: "files/out", Linkname: "/etc/passwd"}},
		"a device":      {{Typeflag: tar.TypeChar, Name: "files/null", Devmajor: 1, Devminor: 3}},
		"twice":         {plain("files/a"), plain("files/a")},
	} {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		for i := range entries {
			if err := w.WriteHeader(&entries[i]); err != nil {
				t.Fatal(err)
			}
			if entries[i].Size > 0 {
				if _, err := w.Write([]byte("hi")); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		if _, err := unpack(&b, filepath.Join(dir, "x", "y")); err == nil {
			t.Fatal("a folder was made in one that does not exist")
		}
		to := filepath.Join(dir, "to")
		if _, err := unpack(bytes.NewReader(b.Bytes()), to); err == nil {
			t.Errorf("%s: unpacked", name)
		}
		err := filepath.WalkDir(dir, func(p string, d os.DirEntry, err error) error {
			if err == nil && (strings.Contains(p, "evil") || d.Type()&^os.ModeDir != 0) {
				t.Errorf("%s: made %s", name, p)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
		if _, err := os.Lstat("/evil"); err == nil {
			t.Errorf("%s: made /evil", name)
		}
	}
}
