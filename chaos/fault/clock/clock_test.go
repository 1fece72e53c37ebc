package clock_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/chaos/fault/clock"
	"holdfast/chaos/fault/launch/launchtest"
	"holdfast/chaos/proc"
	"holdfast/internal/poll"
)

const childEnv = "CLOCK_TEST"

func TestMain(m *testing.M) {
	if os.Getenv(childEnv) == "preempted" && len(os.Args) == 1 {
		readWhilePreempted()
	}
	if os.Getenv(childEnv) != "" && len(os.Args) == 1 {
		tell()
		return
	}
	launchtest.Main(m)
}

// tell prints the wall clock, and the monotonic time since the start, for each
// line on standard input.
func tell() {
	start := time.Now()
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		now := time.Now()
		fmt.Println(now.UnixNano(), int64(now.Sub(start)))
	}
}

// readWhilePreempted reads the clock on a thread that keeps getting the signal with which Go preempts.
func readWhilePreempted() {
	runtime.LockOSThread()
	thread := syscall.Gettid()
	go func() {
		for range time.Tick(time.Millisecond) {
			_ = syscall.Tgkill(os.Getpid(), thread, syscall.SIGURG)
		}
	}()
	fmt.Println("reading")
	for began := time.Now(); time.Since(began) < time.Minute; {
	}
	os.Exit(0)
}

// A signal handler may return into the code that is being replaced.
func TestShiftSparesAThreadInASignalHandler(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), childEnv+"=preempted")
	p, err := proc.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = p.Kill() }()
	poll.True(t, "the process reads its clock", func() bool { return p.Output() != "" })
	for i := range 30 {
		if err := clock.Shift(p.PID(), time.Duration(i%2)*time.Hour); err != nil {
			t.Fatalf("shift %d: %v\n%.600s", i, err, p.Output())
		}
	}
}

func TestShift(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), childEnv+"=1")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = in.Close()
		_ = cmd.Wait()
	}()
	out := bufio.NewReader(pipe)
	ask := func() (wall time.Duration, mono time.Duration) {
		t.Helper()
		if _, err := fmt.Fprintln(in); err != nil {
			t.Fatal(err)
		}
		line, err := out.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		var w, m int64
		if _, err := fmt.Sscan(strings.TrimSpace(line), &w, &m); err != nil {
			t.Fatal(err)
		}
		return time.Until(time.Unix(0, w)), time.Duration(m)
	}
	_, before := ask()
	pid := cmd.Process.Pid
	for _, by := range []time.Duration{time.Hour, -36 * time.Hour, 1500 * time.Millisecond, 0, -time.Millisecond, 0} {
		if err := clock.Shift(pid, by); err != nil {
			t.Fatal(err)
		}
		wall, mono := ask()
		const slack = time.Minute // a busy machine
		if (wall - by).Abs() > slack {
			t.Errorf("moved by %s, the process's clock is off by %s", by, wall)
		}
		if mono < before || mono > before+slack {
			t.Errorf("the monotonic clock went from %s to %s", before, mono)
		}
		before = mono
		if got, err := clock.Offset(pid); err != nil || got != by {
			t.Errorf("the patch says %s: %v, want %s", got, err, by)
		}
	}
}

// A node that another fault has stopped stays so.
func TestShiftWakesNobody(t *testing.T) {
	p, err := proc.Start(exec.Command("sleep", "600")) // it never asks for the time
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := p.Kill(); err != nil {
			t.Error(err)
		}
	}()
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); ; runtime.Gosched() {
		_, err := proc.Still(p.PID())
		if err == nil {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	if err := clock.Shift(p.PID(), time.Hour); err != nil {
		t.Fatal(err)
	}
	if _, err := proc.Still(p.PID()); err != nil {
		t.Errorf("it was woken: %v", err)
	}
	if by, err := clock.Offset(p.PID()); err != nil || by != time.Hour {
		t.Errorf("its clock is off by %s: %v", by, err)
	}
}
