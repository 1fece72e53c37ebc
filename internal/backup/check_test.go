package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// daily makes one backup a day of 28 equal chunks, with no least size of a share.
type daily struct {
	*testing.T
	dir     string
	cluster *cluster
	now     time.Time
}

func newDaily(t *testing.T) *daily {
	d := &daily{T: t, dir: t.TempDir(), cluster: &cluster{lost: map[string]bool{}}, now: time.Now()}
	for i := range 28 {
		d.cluster.listed = append(d.cluster.listed, fmt.Sprintf("chunk-%02d", i))
	}
	d.backUp()
	return d
}

func (d *daily) backUp() *Created {
	d.now = d.now.Add(24 * time.Hour)
	return create(d.T, d.dir, d.cluster, Options{Keep: 2, Now: func() time.Time { return d.now }, minVerifyBytes: 1})
}

// rot damages a file and keeps its time, as a failing disk does.
func rot(path string) {
	written := must(os.Stat(path)).ModTime()
	must(0, errors.Join(os.Truncate(path, 75), os.Chtimes(path, written, written)))
}

// guards P15
func TestBackupsTakeTurnsToVerifyAllContent(t *testing.T) {
	d := newDaily(t)
	rot(chunkFiles(d.dir)[27])
	for day := 1; day < 7; day++ {
		if created := d.backUp(); created.Repaired != 0 {
			t.Fatalf("the backup of day %d read more than its share", day)
		}
	}
	rot(chunkFiles(d.dir)[10]) // not in the last share, but damage is a reason to read everything
	if created := d.backUp(); created.Repaired != 2 || created.Missing != 0 {
		t.Errorf("after a week: %+v", created)
	}
	if _, _, bad := load(t, d.dir, ""); len(bad) > 0 {
		t.Errorf("still damaged: %v", bad)
	}
	if created := d.backUp(); created.Repaired != 0 || created.CopiedBytes != 0 {
		t.Errorf("after the repair: %+v", created)
	}
}

func TestChangedOrDeletedChunkIsRepairedAtOnce(t *testing.T) {
	for name, damage := range map[string]func(string) error{
		"deleted": os.Remove,
		"truncated": func(path string) error {
			later := time.Now().Add(time.Second) // whatever the resolution of file times
			return errors.Join(os.Truncate(path, 0), os.Chtimes(path, later, later))
		},
	} {
		d := newDaily(t)
		must(0, damage(chunkFiles(d.dir)[20]))
		created := d.backUp()
		if _, _, bad := load(t, d.dir, ""); created.Repaired != 1 || len(bad) > 0 {
			t.Errorf("%s: %+v lacks %v", name, created, bad)
		}
	}
}

func TestDamageThatCannotBeRepairedIsNotForgotten(t *testing.T) {
	d := newDaily(t)
	rot(chunkFiles(d.dir)[0])
	for _, content := range d.cluster.listed {
		d.cluster.lost[content] = true
	}
	for day := range 3 {
		if created := d.backUp(); created.Missing != 1 || created.Repaired != 0 {
			t.Fatalf("day %d: %+v", day, created)
		}
	}
	clear(d.cluster.lost)
	if created := d.backUp(); created.Missing != 0 || created.Repaired != 1 {
		t.Errorf("once the cluster has the content again: %+v", created)
	}
}

func TestEverythingIsVerifiedWithoutAPreviousIndex(t *testing.T) {
	d := newDaily(t)
	rot(chunkFiles(d.dir)[20])
	rot(must(filepath.Glob(d.dir + "/backups/*.index"))[0])
	if created := d.backUp(); created.Repaired != 1 {
		t.Errorf("after a damaged index: %+v", created)
	}
	rot(chunkFiles(d.dir)[20])
	if created := create(t, d.dir, d.cluster, Options{Series: "other", minVerifyBytes: 1}); created.Repaired != 1 {
		t.Errorf("the first of a series: %+v", created)
	}
}

func TestSeveralClustersNeedAChoice(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	add := func(series string) string {
		now = now.Add(time.Hour)
		return create(t, dir, new(cluster), Options{Series: series, Now: func() time.Time { return now }}).Name
	}
	add("aaaaaaaa")
	production := add("aaaaaaaa" + ScheduledSuffix)
	if b, _, _ := load(t, dir, ""); b.Name != production {
		t.Errorf("of one cluster: %s", b.Name)
	}
	add("bbbbbbbb" + ScheduledSuffix)
	repo := must(Open(t.Context(), Directory(dir, nil), testKey))
	_, err := repo.Load(t.Context(), "")
	if several, ok := errors.AsType[*SeveralClustersError](err); !ok || len(several.Newest) != 2 {
		t.Errorf("without a choice: %v", err)
	}
	for _, id := range []string{"aaaaaaaa", "aaaaaaaa12345678"} {
		if name, err := repo.Newest(t.Context(), id); name != production {
			t.Errorf("of %s: %s, %v", id, name, err)
		}
	}
	if _, err := repo.Newest(t.Context(), "a"); !errors.Is(err, ErrNoBackup) {
		t.Errorf("of an unknown cluster: %v", err)
	}
}
