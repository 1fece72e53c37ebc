package outputs

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/worker"
)

func createHeld(t *testing.T, s *Store, task fsm.TaskID, text string) worker.Output {
	o := create(t, s, task, 0)
	o.HoldShort()
	put(t, o.Stdout(), text)
	return o
}

func wantFiles(t *testing.T, s *Store, want int) {
	t.Helper()
	if entries, _ := os.ReadDir(s.cfg.Dir); len(entries) != want {
		t.Errorf("the directory has %v, want %d files", entries, want)
	}
}

func wantStdout(t *testing.T, s *Store, task fsm.TaskID, offset int64, want string) {
	t.Helper()
	if got, err := get(t, s, task, Stdout, offset, true); got != want || err != nil {
		t.Errorf("%s has %.20q (%v), want %.20q", task, got, err, want)
	}
}

func TestShortOutputNeedsNoFile(t *testing.T) {
	now := time.Now()
	s := open(t, Config{Now: func() time.Time { return now }})
	o := createHeld(t, s, 1, "hello")
	o.(*recorder).flush.Stop()
	follower, err := s.Read(t.Context(), 1, 1, Stdout, 0, true)
	if err != nil {
		t.Fatal(err)
	}
	if sum := o.Finish(); sum.StdoutBytes != 5 || string(sum.Tail) != "hello" {
		t.Errorf("the summary is %+v", sum)
	}
	wantFiles(t, s, 0)
	wantStdout(t, s, 1, 2, "llo")
	if got, err := get(t, s, 1, Stderr, 0, true); got != "" || err != nil {
		t.Errorf("stderr has %q (%v)", got, err)
	}

	now = now.Add(heldFor)
	s.Sweep()
	if _, err := s.Read(t.Context(), 1, 1, Stdout, 0, false); !errors.Is(err, ErrNotFound) {
		t.Errorf("later it gives %v", err)
	}
	if got, err := io.ReadAll(follower); string(got) != "hello" || err != nil {
		t.Errorf("an earlier follower has read %q (%v)", got, err)
	}
}

func TestHeldOutputGetsAFileUnlessAResultCanCarryIt(t *testing.T) {
	for name, c := range map[string]struct {
		act   func(*testing.T, *Store, worker.Output)
		files int
		more  string
	}{
		"too long": {func(t *testing.T, _ *Store, o worker.Output) { put(t, o.Stdout(), strings.Repeat("x", tailBytes)) }, 1, strings.Repeat("x", tailBytes)},
		"stderr":   {func(t *testing.T, _ *Store, o worker.Output) { put(t, o.Stderr(), "oh") }, 2, ""},
		"slow":     {func(_ *testing.T, _ *Store, o worker.Output) { o.(*recorder).flushNow() }, 1, ""},
		"failed":   {func(_ *testing.T, s *Store, o worker.Output) { o.Finish(); s.Persist(1, 1); s.Persist(1, 1) }, 1, ""},
		"stored":   {func(_ *testing.T, s *Store, o worker.Output) { o.Finish(); _ = s.Sync(1, 1) }, 1, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, Config{})
			o := createHeld(t, s, 1, "hello")
			c.act(t, s, o)
			if sum := o.Finish(); sum.StdoutBytes != int64(5+len(c.more)) {
				t.Errorf("it has kept %d bytes", sum.StdoutBytes)
			}
			wantFiles(t, s, c.files)
			restarted := open(t, Config{Dir: s.cfg.Dir, Key: s.cfg.Key})
			wantStdout(t, restarted, 1, 0, "hello"+c.more)
			if s.Bytes() != restarted.Bytes() {
				t.Errorf("it counts %d bytes of %d", s.Bytes(), restarted.Bytes())
			}
		})
	}
}

func TestHeldOutputsAreBoundedAndCanBeDeleted(t *testing.T) {
	s := open(t, Config{})
	for task := range fsm.TaskID(maxHeld + 2) {
		o := createHeld(t, s, task+1, "x")
		o.(*recorder).flush.Stop()
		o.Finish()
	}
	s.Delete([]fsm.TaskID{3})
	if tasks := s.Tasks(); len(tasks) != maxHeld-1 || tasks[0] != 4 {
		t.Errorf("it has %d tasks, from %s on", len(tasks), tasks[0])
	}
}
