package sandbox

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/linux"
)

// startWriterUntil starts a writer in memory, with a deadline an hour away.
func startWriterUntil(t *testing.T, r *Runtime, suspend bool) (*Sandbox, *Volume, *Deadline) {
	t.Helper()
	v, err := NewMemoryVolume("", 16<<20)
	mustDo(t, err)
	spec := shell(writerScript)
	spec.Overlay = &Overlay{Volume: v, Dirs: []string{"/work"}}
	spec.Deadline = r.NewDeadline(suspend)
	spec.Deadline.Set(linux.BootNanos() + int64(time.Hour))
	s, _, _ := start(t, r, spec)
	t.Cleanup(func() {
		s.Kill(EndCancelled)
		s.Wait()
		v.Close()
	})
	awaitWrites(t, v)
	return s, v, spec.Deadline
}

// suspend lets a deadline pass, and waits for the last system calls to end.
func suspend(t *testing.T, s *Sandbox, d *Deadline) {
	t.Helper()
	d.Set(linux.BootNanos() + int64(20*time.Millisecond))
	eventually(t, "the sandbox is frozen", func() bool {
		frozen, err := s.group.Suspension().Frozen()
		return err == nil && frozen && !s.group.Suspension().Thawed()
	})
}

func wantNoWritesSince(t *testing.T, v *Volume, before int64) {
	t.Helper()
	time.Sleep(stillFor)
	if after := writtenTo(v); after != before {
		t.Errorf("%d writes past the deadline", after-before)
	}
}

// guards P3
func TestFreezeAtTheDeadline(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	needRoot(t)
	r := testRuntime(t, 0)
	_, neighbour, _ := startWriterUntil(t, r, true)
	s, v, deadline := startWriterUntil(t, r, true)
	suspend(t, s, deadline)
	wantNoWritesSince(t, v, writtenTo(v))
	awaitWrites(t, neighbour)

	deadline.Set(linux.BootNanos() + int64(time.Hour))
	awaitWrites(t, v)

	suspend(t, s, deadline)
	before := writtenTo(v)
	s.Kill(EndLost)
	s.Wait()
	wantNoWritesSince(t, v, before)
}

// guards P3, P17: neither a save nor a suspension lifts the other's freeze.
func TestFreezeOfASaveAndASuspension(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	needRoot(t)
	s, v, deadline := startWriterUntil(t, testRuntime(t, 0), true)
	suspend(t, s, deadline)
	before := writtenTo(v)
	thaw, err := s.Freeze(v, time.Minute)
	mustDo(t, err)
	mustDo(t, thaw())
	wantNoWritesSince(t, v, before)

	thaw, err = s.Freeze(v, time.Minute)
	mustDo(t, err)
	deadline.Set(linux.BootNanos() + int64(time.Hour))
	wantNoWritesSince(t, v, before)
	mustDo(t, thaw())
	awaitWrites(t, v)
	if pids := groupPIDs(t, s); len(pids) < 2 {
		t.Errorf("after a save, the sandbox lists the processes %v", pids)
	}
}

// guards P3
func TestFreezeIsNotForADeadlineThatKills(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	needRoot(t)
	r := testRuntime(t, 0)
	_, neighbour, _ := startWriterUntil(t, r, false)
	s, _, deadline := startWriterUntil(t, r, false)
	deadline.Set(linux.BootNanos())
	if res := s.Wait(); res.Reason != EndLost {
		t.Errorf("ended with %+v", res)
	}
	awaitWrites(t, neighbour)
}

// guards P3
func TestConfirmDeliversALoweredDeadline(t *testing.T) {
	r := testRuntime(t, 0)
	s, _, deadline := startWriterUntil(t, r, false)
	mustDo(t, deadline.Confirm())
	// Without keepHold, only Confirm can tell the launcher.
	r.endHold()
	r.stopHold = make(chan struct{}) // for Close

	deadline.Set(linux.BootNanos())
	mustDo(t, deadline.Confirm())
	if res := s.Wait(); res.Reason != EndLost {
		t.Errorf("ended with %+v", res)
	}
}

// guards P3
func TestFreezeEndsInDeathWithTheLauncher(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	needRoot(t)
	r := testRuntime(t, 0)
	s, v, deadline := startWriterUntil(t, r, true)
	suspend(t, s, deadline)
	before := writtenTo(v)
	mustDo(t, r.launcher.proc.Kill())
	deadline.Set(linux.BootNanos() + int64(time.Hour))
	if res := s.Wait(); res.Reason != EndLost {
		t.Errorf("ended with %+v", res)
	}
	wantNoWritesSince(t, v, before)
}

// guards P3: the launcher freezes the sandbox of a stopped node, and it dies with that node.
func TestFreezeWhileTheNodeIsStopped(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	needRoot(t)
	type stoppedNode struct {
		Parent, File, Thawed string
		PIDs                 []int
	}
	const nodeEnv = "HOLDFAST_STOPPED_NODE"
	if os.Getenv(nodeEnv) != "" {
		parent := newParent()
		r, err := newRuntime(Config{CgroupParent: parent}, 0)
		mustDo(t, err)
		s, _, deadline := startWriterUntil(t, r, true)
		freezer := s.group.Suspension()
		mustDo(t, json.NewEncoder(os.Stdout).Encode(stoppedNode{parent, freezer.File, freezer.Thaw, groupPIDs(t, s)}))
		deadline.Set(linux.BootNanos() + int64(200*time.Millisecond))
		mustDo(t, deadline.Confirm(), unix.Kill(os.Getpid(), unix.SIGSTOP))
		s.Wait()
		return
	}
	node := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	node.Env = append(os.Environ(), nodeEnv+"=1")
	out, err := node.StdoutPipe()
	mustDo(t, err, node.Start())
	var stopped stoppedNode
	defer func() {
		_ = node.Process.Kill()
		_ = node.Wait()
		succeed(t, stopped.Parent)
	}()
	mustDo(t, json.NewDecoder(out).Decode(&stopped))
	eventually(t, filepath.Base(stopped.File)+" changes", func() bool {
		state, err := os.ReadFile(stopped.File)
		return err == nil && string(state) != stopped.Thawed+"\n"
	})
	mustDo(t, node.Process.Kill())
	wantGone(t, stopped.PIDs)
}
