//go:build unix

package digestcache

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/client/blob"
)

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func survey(t *testing.T, src blob.Source) blob.Outline {
	t.Helper()
	o, err := blob.Survey(t.Context(), src)
	check(t, err)
	return o
}

func TestOnlyUnchangedInputsAreRemembered(t *testing.T) {
	dir, cache := t.TempDir(), Cache(t.TempDir())
	file := filepath.Join(dir, strings.Repeat("long", 40))
	write := func(b byte) { // always with the same size and modification time
		check(t, os.WriteFile(file, bytes.Repeat([]byte{b}, minBytes+7), 0o644), os.Chtimes(file, time.Time{}, time.Unix(1e9, 0)))
	}
	write(0)
	root, err := os.OpenRoot(dir)
	check(t, err, os.Symlink("same", dir+"/link"), os.Link(file, dir+"/same"), os.WriteFile(dir+"/empty", nil, 0o644))
	defer root.Close()
	for _, src := range []blob.Source{blob.File(file), blob.Pack(root, blob.PackOptions{Times: true})} {
		o := survey(t, src)
		chunks, err := blob.Scan(t.Context(), src, nil)
		check(t, err)
		cache.Put(o, o.ChangedAt.Add(time.Second), chunks)
		if cache.Get(o) != nil {
			t.Error("remembered a file that could still change unnoticed")
		}
		cache.Put(o, o.ChangedAt.Add(time.Minute), chunks)
		if got := cache.Get(survey(t, src)); !slices.Equal(got, chunks) {
			t.Errorf("got %v for %+v, want %v", got, o, chunks)
		}
		for survey(t, src).ChangedAt.Equal(o.ChangedAt) { // until the file system's clock ticks
			write(1)
		}
		if cache.Get(survey(t, src)) != nil {
			t.Error("remembered a file that was rewritten")
		}
		check(t, os.Truncate(cache.path(o), 100))
		if cache.Get(o) != nil {
			t.Error("used a damaged entry")
		}
	}
}

func TestTrimKeepsTheNewestEntries(t *testing.T) {
	t.Chdir(t.TempDir())
	for i, name := range []string{"foreign", "old" + suffix, "new" + suffix} {
		check(t, os.WriteFile(name, nil, 0o600), os.Truncate(name, maxCacheBytes), os.Chtimes(name, time.Time{}, time.Unix(int64(i+1), 0)))
	}
	Cache(".").Trim()
	if left, _ := filepath.Glob("*"); !slices.Equal(left, []string{"foreign", "new" + suffix}) {
		t.Errorf("left %v", left)
	}
}
