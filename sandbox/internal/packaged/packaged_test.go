package packaged

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"
)

func rootWith(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range files {
		if err := errors.Join(os.MkdirAll(filepath.Dir(root+name), 0o755), os.WriteFile(root+name, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestDigestMatchesOnlyItsContent(t *testing.T) {
	for _, abc := range []Digest{"900150983cd24fb0d6963f7d28e17f72", "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"} {
		if !abc.Matches([]byte("abc")) || abc.Matches([]byte("abd")) {
			t.Errorf("%s is not the digest of abc alone", abc)
		}
	}
}

func TestOnlyFilesBelowEtcAreListed(t *testing.T) {
	files := Files{}
	eachPair([]byte(" /etc/a 1\n/etc/b/c 2 obsolete\n/etc/../root/d 3\n/usr/e 4\nf 5\n/etc/directory\n"), files.add)
	if want := (Files{"a": "1", "b/c": "2"}); !maps.Equal(files, want) {
		t.Errorf("got %v, want %v", files, want)
	}
}

// ucf also registers files that a package's script generated, which may hold passwords.
func TestGeneratedFilesAreNotTakenForTemplates(t *testing.T) {
	root := rootWith(t, map[string]string{
		"/var/lib/ucf/hashfile":        "1 /etc/shipped\n2 /etc/generated\n3 /etc/linked\n4 /etc/elsewhere\n5 /etc/web\n6 /etc/renamed\n",
		"/var/lib/ucf/registry":        "p /etc/generated\np /etc/linked\np /etc/elsewhere\np /etc/web\np /etc/renamed\n",
		"/var/lib/dpkg/info/p.md5sums": "1  usr/share/p/template\n9  usr/share/p/other\n",
		"/var/lib/dpkg/info/p.list":    "/usr/lib/linked\n/usr/lib/elsewhere\n/usr/share/web\n/usr/lib/alias\n",
		"/usr/lib/file":                "",
		"/usr/share/file":              "",
	})
	for link, target := range map[string]string{
		"/usr/lib/linked": "/etc/linked", "/usr/lib/elsewhere": "/etc/other", "/usr/share/web": "/etc/web", "/usr/lib/alias": "/etc/renamed",
	} {
		if err := os.Symlink(target, root+link); err != nil {
			t.Fatal(err)
		}
	}
	files := Files{}
	files.addTemplates(root)
	if want := (Files{"shipped": "1", "linked": "3"}); !maps.Equal(files, want) {
		t.Errorf("got %v, want %v", files, want)
	}
}

func TestDatabaseOfEachDistribution(t *testing.T) {
	for _, name := range []string{"/var/lib/dpkg/status", "/usr/lib/sysimage/rpm/rpmdb.sqlite", "/var/lib/rpm/rpmdb.sqlite"} {
		if root := rootWith(t, map[string]string{name: ""}); Database(root) != root+name {
			t.Errorf("found %q, want %s", Database(root), name)
		}
	}
	if files, err := List(t.TempDir()); len(files) > 0 || err != nil {
		t.Errorf("without a database: %v, %v", files, err)
	}
}
