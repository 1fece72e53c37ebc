package etcfiles

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/sandbox/internal/packaged"
)

// dirWith makes a directory. A text that begins with "-> " is the target of a link.
func dirWith(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		name = filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(name), 0o755)
		if target, isLink := strings.CutPrefix(text, "-> "); isLink {
			err = errors.Join(err, os.Symlink(target, name))
		} else {
			err = errors.Join(err, os.WriteFile(name, []byte(text), 0o644))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func wantFiles(t *testing.T, dir string, want map[string]string) {
	t.Helper()
	got := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		if target, err := os.Readlink(dir + "/" + name); err == nil {
			got[name] = "-> " + target
			return nil
		}
		text, err := os.ReadFile(dir + "/" + name)
		got[name] = string(text)
		return err
	})
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %.40q (%v)\nwant %.40q", got, err, want)
	}
}

func TestOnlyUnchangedFilesOfPackagesAreCopied(t *testing.T) {
	want := map[string]string{
		"a/shipped": "x", "a/relative": "-> shipped", "absolute": "-> /etc/a/shipped", "program": "-> /usr/bin/p", "choice": "-> /etc/alternatives/cc",
	}
	host := map[string]string{
		"edited": "y", "local": "x", "large": strings.Repeat("x", MaxCopiedBytes+1),
		"passwd": "x", "mtab": "x", "alternatives/README": "x", "ssh/sshd_config": "x", "cron.d/job": "x", "rc2.d/README": "x", "profile": "x",
		"to-local": "-> local", "to-home": "-> /home/ada", "beside-usr": "-> /usrx/p", "out": "-> ../root/x",
	}
	maps.Copy(host, want)
	files := packaged.Files{}
	for name, text := range host {
		if name != "local" && !strings.HasPrefix(text, "-> ") {
			files[name] = packaged.Digest(fmt.Sprintf("%x", sha256.Sum256([]byte(strings.ReplaceAll(text, "y", "x")))))
		}
	}
	to := t.TempDir()
	if err := copyPackaged(dirWith(t, host), to, files); err != nil {
		t.Fatal(err)
	}
	wantFiles(t, to, want)
}

func TestChangesReplaceTheCopyButNotTheSandboxesOwnFiles(t *testing.T) {
	next := map[string]string{"same": "x", "changed": "new", "dir/added": "x", "was-file/x": "x", "was-dir": "x", "link": "-> new", "was-link": "x"}
	to := dirWith(t, map[string]string{
		"same": "x", "changed": "old", "dir/passwd": "x", "was-file": "x", "was-dir/x": "x", "link": "-> old", "was-link": "-> same", "gone": "x", "passwd": "own",
	})
	before, errBefore := os.Stat(to + "/same")
	err := moveChanges(dirWith(t, next), to, isOwnEtc)
	after, errAfter := os.Stat(to + "/same")
	if err := errors.Join(errBefore, err, errAfter); err != nil || !os.SameFile(before, after) {
		t.Errorf("an unchanged file was replaced, with whatever is mounted on it, or %v", err)
	}
	next["passwd"] = "own"
	wantFiles(t, to, next)
}

func TestCopyIsBoundedInFilesAndBytes(t *testing.T) {
	from := dirWith(t, map[string]string{"a": "12", "b": "345"})
	for _, c := range []struct {
		files int
		bytes int64
		want  error
	}{{3, 5, nil}, {2, 5, errTooMuch}, {3, 4, errTooMuch}} { // the directory counts
		if err := copyReadable(from, t.TempDir()+"/to", c.files, c.bytes); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestMissingNamedPathIsReportedAndTheOthersAreCopied(t *testing.T) {
	to := t.TempDir()
	err := copyNamed(dirWith(t, map[string]string{"a/R/site": "x", "other": "x"}), to, []string{"/etc/none", "/etc/a/R/"})
	if err == nil || !strings.Contains(err.Error(), "/etc/none") {
		t.Errorf("got %v", err)
	}
	wantFiles(t, to, map[string]string{"a/R/site": "x"})
}

func TestDefaultsDoNotReplaceNamedFiles(t *testing.T) {
	const utc = "-> /usr/share/zoneinfo/Etc/UTC"
	named := map[string]string{"profile.d/a.sh": "", "profile": "own", "localtime": "-> own"}
	for _, c := range []struct{ before, after map[string]string }{
		{nil, map[string]string{"localtime": utc}},
		{map[string]string{"profile.d/a.sh": ""}, map[string]string{"profile.d/a.sh": "", "profile": slurmProfile, "localtime": utc}},
		{named, named},
	} {
		dir := dirWith(t, c.before)
		if err := errors.Join(addTimeZone(dir), addProfile(dir)); err != nil {
			t.Fatal(err)
		}
		wantFiles(t, dir, c.after)
	}
}

func TestCopiesKeepOnlyTheExecuteBits(t *testing.T) {
	from, to := dirWith(t, map[string]string{"script": ""}), t.TempDir()+"/script"
	if err := errors.Join(os.Chmod(from+"/script", 0o755|fs.ModeSetuid), copySmall(from+"/script", to)); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(to); err != nil || info.Mode()&^0o055 != 0o500 {
		t.Errorf("got %v, %v", info, err)
	}
}
