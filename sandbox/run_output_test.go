package sandbox

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestStreamWritesNothingAfterALoss(t *testing.T) {
	for want, write := range map[error]writerFunc{
		io.ErrShortWrite: func(b []byte) (int, error) { return len(b) - 1, nil },
		unix.ENOSPC:      func([]byte) (int, error) { return 0, unix.ENOSPC },
	} {
		var later bytes.Buffer
		s := &stream{w: write}
		s.write([]byte("lost"))
		s.w = &later
		s.write([]byte("after the gap"))
		if !errors.Is(s.err, want) || later.Len() > 0 {
			t.Errorf("got %v and then wrote %q, want %v", s.err, &later, want)
		}
	}
}

func TestStdinIsSealed(t *testing.T) {
	stdin, err := newStdin()
	mustDo(t, err)
	defer stdin.Close()
	mustDo(t, fillStdin(stdin, []byte("input")))
	_, written := stdin.WriteAt([]byte("x"), 0)
	for change, err := range map[string]error{"write": written, "shrink": stdin.Truncate(1), "grow": stdin.Truncate(100)} {
		if !errors.Is(err, unix.EPERM) {
			t.Errorf("%s: %v", change, err)
		}
	}
}

func TestKeptFilesHaveHarmlessNamesModesAndTimes(t *testing.T) {
	dir := t.TempDir()
	deepest := strings.Repeat("d/", maxKeptDepth)
	longest := strings.Repeat(strings.Repeat("n", 200)+"/", 5)
	longest += strings.Repeat("n", maxKeptPath-len(KeptFolder+"/"+longest))
	leftOut := map[string]string{`a\b`: "backslash", "a\xff": "cannot be shown", "a\x1b": "cannot be shown", longest + "n": "too long", deepest + "d": "too deep"}
	writeTree(t, dir, map[string]string{
		`a\b`: "", "a\xff": "", "a\x1b": "", longest: "", longest + "n": "", deepest + "d": directory, deepest + "file": "", "future": "", "past": "", "usual": "",
	})
	usual := time.Unix(1e9, 0)
	for name, at := range map[string]time.Time{"future": time.Now().Add(time.Hour), "past": time.Unix(-100, 0), "usual": usual} {
		mustDo(t, os.Chtimes(dir+"/"+name, at, at), unix.Chmod(dir+"/"+name, 0o4750))
	}
	folder, err := os.Open(dir)
	mustDo(t, err)
	defer folder.Close()
	var packed bytes.Buffer
	mustDo(t, pack(&packed, folder))
	kept, list := map[string]*tar.Header{}, []byte{}
	for r := tar.NewReader(&packed); ; {
		h, err := r.Next()
		if err == io.EOF {
			break
		}
		mustDo(t, err)
		kept[strings.TrimSuffix(strings.TrimPrefix(h.Name, KeptFolder+"/"), "/")] = h
		list, _ = io.ReadAll(r) // the list comes last
	}
	for name, why := range leftOut {
		if kept[name] != nil || !bytes.Contains(list, []byte(why)) {
			t.Errorf("%.40q is kept, or not listed as %q", name, why)
		}
	}
	for _, name := range []string{longest, deepest + "file", "future", "past", "usual"} {
		if kept[name] == nil {
			t.Fatalf("%.40q is left out", name)
		}
		if at := kept[name].ModTime; at.Before(usual) || at.After(time.Now()) {
			t.Errorf("%.40q is of %v", name, at)
		}
	}
	if h := kept["usual"]; h.Mode != 0o750 || !h.ModTime.Equal(usual) {
		t.Errorf("mode %o, time %v", h.Mode, h.ModTime)
	}
}

func TestListOfWhatIsNotKeptIsBounded(t *testing.T) {
	const files = 1000
	var p packer
	for i := range files {
		p.leave(fmt.Sprint(i, strings.Repeat("x", 100_000)), "why")
	}
	if listed := strings.Count(p.list.String(), "\n"); p.list.Len() > maxKeptList+2*maxKeptPath || listed+p.more != files {
		t.Errorf("%d bytes list %d files, and %d more are counted", p.list.Len(), listed, p.more)
	}
}

func TestMeasureCountsFromItsStart(t *testing.T) {
	group := groupOfFiles(t, map[string]string{"cpu.stat": "usage_usec 5000\nthrottled_usec 1000\n"})
	s := &Sandbox{initProcess: &initProcess{group: group}, gauge: &gauge{group: group}, done: make(chan struct{})}
	since := Measure(s)
	writeTree(t, group.Dirs()[0], map[string]string{"cpu.stat": "usage_usec 8000\nthrottled_usec 3000\n", "memory.peak": "4096"})
	if u := since(); u.CPU != 3*time.Millisecond || u.Throttled != 2*time.Millisecond || u.MemoryPeakBytes != 4096 {
		t.Errorf("while it runs: %+v", u)
	}
	s.ended = true
	if u := since(); u.CPU != 0 || u.Throttled != 0 {
		t.Errorf("while it ends: %+v", u)
	}
	s.result.Usage.CPU = 9 * time.Millisecond
	close(s.done)
	if u := since(); u.CPU != 4*time.Millisecond {
		t.Errorf("after its end: %+v", u)
	}
}
