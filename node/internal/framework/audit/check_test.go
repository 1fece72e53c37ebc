package audit

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"holdfast/internal/poll"
)

// written makes a log of so many records in one file.
func written(t *testing.T, records int) (dir, path string) {
	t.Helper()
	dir = t.TempDir()
	l := open(t, Config{Dir: dir, Key: key})
	for i := range records {
		record(t, l, fmt.Sprint("t", i+1))
	}
	closeLog(t, l)
	return dir, pathOf(dir, 1)
}

// check gives the records that are sound, as "1-4 6-9", and the places of the
// faults.
func check(t *testing.T, path string) (sound string, faults []string, r *Report) {
	t.Helper()
	seen := 0
	r, err := Check(path, key, func(*Record) error { seen++; return nil })
	if err != nil {
		t.Fatal(err)
	}
	var parts []string
	for _, p := range r.Parts {
		parts = append(parts, fmt.Sprintf("%d-%d", p.First, p.Seq))
		seen -= int(p.Seq - p.First + 1)
	}
	if seen != 0 {
		t.Errorf("%d more records were handed out than the parts hold", seen)
	}
	for _, f := range r.Faults {
		faults = append(faults, fmt.Sprintf("%s:%d", strings.TrimLeft(filepath.Base(f.File), "audit-0"), f.Line))
	}
	return strings.Join(parts, " "), faults, r
}

// guards P8: one changed record does not hide the others, whatever else the
// node wrote after it.
func TestCheckGoesOnAfterDamage(t *testing.T) {
	replace := func(old, new string) func([]byte) []byte {
		return func(b []byte) []byte { return bytes.Replace(b, []byte(old), []byte(new), 1) }
	}
	line := func(b []byte, n int) []byte { return bytes.SplitAfter(b, []byte("\n"))[n-1] }
	for _, c := range []struct {
		name    string
		change  func([]byte) []byte
		restart bool // and the node wrote two more records after the one that names the damage
		sound   string
		faults  []string
	}{
		{"nothing", bytes.Clone, false, "1-9", nil},
		{"an edit", replace(`"t5"`, `"t6"`), false, "1-4 6-9", []string{"1.jsonl:5"}},
		{"an edit of the first", replace(`"t1"`, `"t6"`), false, "2-9", []string{"1.jsonl:1"}},
		{"a deletion", func(b []byte) []byte { return bytes.Replace(b, line(b, 5), nil, 1) }, false, "1-4 6-9", []string{"1.jsonl:5"}},
		{"a copy", func(b []byte) []byte { return append(bytes.Clone(b), line(b, 3)...) }, false, "1-9", []string{"1.jsonl:10"}},
		{"a long line", func(b []byte) []byte {
			return bytes.Replace(b, line(b, 5), append(bytes.Repeat([]byte("x"), 3*maxLine), '\n'), 1)
		}, false, "1-4 6-9", []string{"1.jsonl:5"}},
		{"an edit, then a start", replace(`"t5"`, `"t6"`), true, "1-4 6-9 5-7", []string{"1.jsonl:5"}},
		{"garbage, then a start", func([]byte) []byte { return []byte("x\ny\n") }, true, "2-4", []string{"1.jsonl:1", "1.jsonl:2"}},
		{"half a record", func(b []byte) []byte { return b[:len(b)-9] }, false, "1-8", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, path := written(t, 9)
			edit(t, path, c.change)
			if c.restart {
				l := open(t, Config{Dir: dir, Key: key})
				record(t, l, "later")
				record(t, l, "last")
				closeLog(t, l)
			}
			sound, faults, r := check(t, dir)
			if sound != c.sound || !reflect.DeepEqual(faults, c.faults) || r.Partial != (c.name == "half a record") {
				t.Errorf("sound %s, faults %v, partial %v; want %s, %v", sound, r.Faults, r.Partial, c.sound, c.faults)
			}
			if c.restart {
				return
			}
			moved := filepath.Join(t.TempDir(), "copy") // a copy has any name
			if err := os.Rename(path, moved); err != nil {
				t.Fatal(err)
			}
			if copied, _, _ := check(t, moved); copied != c.sound {
				t.Errorf("the copy: sound %s", copied)
			}
		})
	}
}

func TestCheckBoundsItsFaults(t *testing.T) {
	dir, path := written(t, 1)
	edit(t, path, func([]byte) []byte { return bytes.Repeat([]byte("x\n"), 10*maxFaults) })
	if _, faults, r := check(t, dir); len(faults) != maxFaults || !r.More {
		t.Errorf("%d faults, more: %v", len(faults), r.More)
	}
}

func TestCheckWithoutALog(t *testing.T) {
	for _, path := range []string{t.TempDir(), filepath.Join(t.TempDir(), "none")} {
		if _, err := Check(path, key, nil); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %v", path, err)
		}
	}
}

// guards P8: what a chain cannot show of itself.
func TestWitnesses(t *testing.T) {
	dir, _ := written(t, 3)
	r, err := Check(dir, key, nil)
	if err != nil {
		t.Fatal(err)
	}
	other := t.TempDir()
	l := open(t, Config{Dir: other, Key: []byte("another node's")})
	record(t, l, "something else")
	l.Note("node:a", "", ActionWitness, r.Head().Target(), "ok")
	l.Note("node:b", "", ActionWitness, r.Head().Target(), "ok")
	l.Note("node:a", "", "node.join", ActionWitness, "ok")
	closeLog(t, l)
	got, err := Witnesses(other, "node:a")
	if err != nil || len(got) != 1 || got[0].Seq != 3 || got[0].Hash != r.Head().Hash || got[0].Time.IsZero() {
		t.Errorf("%+v, %v", got, err)
	}
	edit(t, pathOf(other, 1), func(b []byte) []byte { return bytes.Replace(b, []byte("record 3"), []byte("record x"), 1) })
	if _, err := Witnesses(other, "node:a"); err == nil {
		t.Error("a damaged witness was taken")
	}
}

// News must not move with what others write down here, or they would go on for
// ever.
func TestNewsIsWhatOthersShouldKnow(t *testing.T) {
	l := open(t, Config{Dir: t.TempDir(), Key: key, Sync: 1})
	record(t, l, "news")
	poll.True(t, "the sync", func() bool { return l.News().Seq == 1 })
	l.Note("node:b", "", ActionWitness, l.Head().Target(), "ok")
	poll.True(t, "the record", func() bool { return l.Head().Seq == 2 })
	record(t, l, "more news")
	poll.True(t, "the sync", func() bool { return l.News().Seq == 3 })
	l.Note("node:b", "", ActionWitness, l.Head().Target(), "ok")
	closeLog(t, l)
	if l.News().Seq != 3 {
		t.Errorf("the news are record %d", l.News().Seq)
	}
}
