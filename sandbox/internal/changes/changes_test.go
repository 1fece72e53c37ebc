package changes

import (
	"errors"
	"os"
	"testing"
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
