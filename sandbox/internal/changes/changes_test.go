package changes

import (
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestChanged(t *testing.T) {
	for name, c := range map[string]struct {
		change func(dir string) error
		want   bool
	}{
		"read":    {func(dir string) error { _, err := os.ReadFile(dir + "/a/b/file"); return err }, false},
		"skipped": {func(dir string) error { return os.WriteFile(dir+"/skipped", []byte("longer"), 0) }, false},
		"written": {func(dir string) error { return os.WriteFile(dir+"/a/b/file", []byte("longer"), 0) }, true},
		"closed":  {func(dir string) error { return os.Chmod(dir+"/a/b/file", 0o600) }, true},
		"removed": {func(dir string) error { return os.Remove(dir + "/a/b/file") }, true},
		"moved":   {func(dir string) error { return os.Rename(dir+"/a/b", dir+"/a/c") }, true},
	} {
		for _, inotify := range []bool{true, false} {
			dir := t.TempDir()
			err := errors.Join(os.MkdirAll(dir+"/a/b", 0o755), os.Chmod(dir+"/a", 0o755), os.Chmod(dir+"/a/b", 0o755),
				os.WriteFile(dir+"/a/b/file", nil, 0o644), os.Chmod(dir+"/a/b/file", 0o644), os.WriteFile(dir+"/skipped", nil, 0o644))
			var w Watcher
			w.Reset()
			w.complete = w.complete && inotify
			w.AddTree(dir, func(name string) bool { return name == "skipped" })
			if err := errors.Join(err, c.change(dir)); err != nil {
				t.Fatal(err)
			}
			if got := w.Changed(); got != c.want {
				t.Errorf("%s, with inotify %t: changed is %t", name, inotify, got)
			}
			w.Close()
		}
	}
}

// cp -p and rsync --inplace leave a file with its inode and an old modification time.
func TestRewriteThatKeepsSizeAndTimeIsAChange(t *testing.T) {
	file, modified := t.TempDir()+"/file", time.Unix(1_000_000_000, 0)
	write := func(text string) (changed unix.Timespec) {
		var st unix.Stat_t
		if err := errors.Join(os.WriteFile(file, []byte(text), 0o644), os.Chtimes(file, modified, modified), unix.Stat(file, &st)); err != nil {
			t.Fatal(err)
		}
		return st.Ctim
	}
	first := write("old")
	var w Watcher
	w.Reset()
	defer w.Close()
	w.Add(file)
	// The file system's clock may advance only once in a tick.
	for deadline := time.Now().Add(time.Minute); write("new") == first; {
		if time.Now().After(deadline) {
			t.Fatal("the file system's clock stands still")
		}
	}
	if !w.Changed() {
		t.Error("the new content went unnoticed")
	}
}
