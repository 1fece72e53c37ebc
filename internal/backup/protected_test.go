package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"holdfast/internal/bucket"
)

// protected is a location with a bucket's rules.
type protected struct {
	Location
	locked    func(name string) bool // it cannot be deleted
	writeOnce bool
	archived  sync.Map
}

func newProtected(dir string) *protected {
	return &protected{Location: Directory(dir, nil), locked: func(string) bool { return true }}
}

func (p *protected) put(ctx context.Context, name string, fill func(io.Writer) error) error {
	if _, err := os.Stat(filepath.Join(p.String(), name)); err == nil && p.writeOnce {
		return fs.ErrPermission
	}
	p.archived.Delete(name)
	return p.Location.put(ctx, name, fill)
}

func (p *protected) get(ctx context.Context, name string) (io.ReadCloser, error) {
	if _, archived := p.archived.Load(name); archived {
		return nil, bucket.ErrArchived
	}
	return p.Location.get(ctx, name)
}

func (p *protected) remove(ctx context.Context, names ...string) error {
	err := p.Location.remove(ctx, slices.DeleteFunc(slices.Clone(names), p.locked)...)
	if slices.ContainsFunc(names, p.locked) {
		return fs.ErrPermission
	}
	return err
}

func TestBackupsWorkWhereNothingIsDeletedOrOverwritten(t *testing.T) {
	dir := t.TempDir()
	loc, c := newProtected(dir), &cluster{listed: []string{"a"}}
	loc.writeOnce = true
	try := func(opt Options) (*Created, error) { return Create(t.Context(), loc, testKey, c, opt) }

	c.onRead = func(string) error {
		_, err := try(Options{})
		return err
	}
	if _, err := try(Options{}); !errors.Is(err, ErrBusy) {
		t.Fatalf("beside another writer: %v", err)
	}
	c.onRead = nil
	must(try(Options{})) // at once, although both have left their locks

	c.listed, c.lost = []string{"a", "lost"}, map[string]bool{"lost": true} // so that the state is saved twice
	if created, err := try(Options{}); err != nil || created.Missing != 1 {
		t.Fatalf("%+v: %v", created, err)
	}
	c.lost = nil
	created, err := try(Options{Keep: 1})
	if created == nil || !errors.Is(err, fs.ErrPermission) {
		t.Fatalf("with a limit: %+v, %v", created, err)
	}
	if b, state, bad := load(t, dir, ""); b.Name != created.Name || state != "a lost" || len(bad) > 0 {
		t.Errorf("%s has the state %q and lacks %v", b.Name, state, bad)
	}
}

func TestLockIsRenewedWithoutOverwriting(t *testing.T) {
	loc := newProtected(t.TempDir())
	loc.writeOnce = true
	first, second := &lock{loc, "A", []string{"locks/A"}}, &lock{loc, "B", []string{"locks/B"}}
	for range 3 {
		must(0, first.renew(t.Context()))
	}
	must(0, errors.Join(second.renew(t.Context()), os.Remove(filepath.Join(loc.String(), "locks", "A"))))
	if err := second.checkAlone(t.Context()); !errors.Is(err, ErrBusy) {
		t.Errorf("beside a renewed lock: %v", err)
	}
	first.release(t.Context())
	if err := second.checkAlone(t.Context()); err != nil {
		t.Errorf("after its release: %v", err)
	}
}

func TestLockedBackupDoesNotKeepOlderOnes(t *testing.T) {
	dir := t.TempDir()
	loc := newProtected(dir)
	oldest, locked := create(t, dir, &cluster{listed: []string{"a"}}, Options{}), create(t, dir, &cluster{listed: []string{"b"}}, Options{})
	loc.locked = func(name string) bool { return strings.Contains(name, locked.Name) }
	created, err := Create(t.Context(), loc, testKey, &cluster{listed: []string{"c"}}, Options{Keep: 1})
	if !errors.Is(err, fs.ErrPermission) || !slices.Equal(created.Deleted, []string{oldest.Name}) || len(chunkFiles(dir)) != 2 {
		t.Errorf("%+v left %d chunks: %v", created, len(chunkFiles(dir)), err)
	}
}

func TestArchivedChunkFailsNoBackup(t *testing.T) {
	for _, writeOnce := range []bool{false, true} {
		dir := t.TempDir()
		loc, c := newProtected(dir), &cluster{listed: []string{"a", "b"}}
		loc.writeOnce = writeOnce
		create(t, dir, c, Options{})
		file := must(Open(t.Context(), loc, testKey)).chunkFile(chunkOf("a"))
		loc.archived.Store(file, true)
		created, err := Create(t.Context(), loc, testKey, c, Options{})
		if _, still := loc.archived.Load(file); err != nil || created.Missing > 0 || still != writeOnce {
			t.Errorf("write once: %v; still archived: %v; %+v, %v", writeOnce, still, created, err)
		}
	}
}
