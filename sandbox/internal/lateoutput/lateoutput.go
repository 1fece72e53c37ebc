// Package lateoutput waits for the output that follows a command's exit.
//
// A script that logs through a filter, as with "exec > >(tee log)", exits before the filter
// has written. A server in the background holds the same pipes and never closes them. So the
// wait lasts until the pipes are closed, the remaining processes are idle, or a limit is reached.
// A filter is never idle. If it would be killed, it gets its time even if it writes only to a file.
//
// A task's result must not change after its command's exit, except through such filters. So with
// Remains.OnlyFilters, all other processes are killed at once, unless one may be shutting down.
// Otherwise they are killed after the wait. Either way the filters then get their time, because
// one of the others may have kept their input open.
//
// The command fails if a filter has to be killed. With Remains.FailIfBusy, it also fails if another
// process is killed while it computes, has an output open, or has a TCP connection and names an output.
// A subshell that sleeps before it writes looks like a watchdog, so the message then names all that were killed.
//
// A process that listens on a socket is a server, with its whole process tree. A server that computes
// gets 10 seconds to fall idle, as a JVM needs after its last request. Its standard output and error are
// its log, which does not count as an open output. A process that reads the log from a pipe gets 10
// seconds to finish once the server has been killed.
//
// A shell that only waits for the reader of a named pipe is a filter too, and a sleep whose parent has
// exited is none. A filter that listens on a socket is taken for a server, and killed like the others,
// once its whole process tree has been idle for 5 seconds. A process that handles SIGTERM may be
// shutting down, unless it has been computing all along. On gVisor, any process but sleep counts as
// handling SIGTERM. A task's timeout counts none of these waits.
package lateoutput

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// idleAfter is how long processes must neither write nor compute to count as idle.
	idleAfter = 200 * time.Millisecond
	// commandLimit is the most that a busy background process delays its command's result.
	commandLimit = 2 * time.Second
	// taskLimit is longer, because the processes are killed afterwards.
	taskLimit = 5 * time.Second
	// filterLimit lets a filter sort or compress what it has read.
	filterLimit = time.Minute

	// Waiting for a slow reader counts against no limit, up to readerLimit and for as
	// many bytes as a few pipes hold.
	readerLimit  = 90 * time.Second
	backlogBytes = 512 << 10

	maxPause = 20 * time.Millisecond
)

// The messages for a result whose output may be incomplete.
var (
	Killed = fmt.Sprintf("its output may be incomplete: background processes were still busy %s after it exited, and were killed; "+
		"let the command wait for them", taskLimit)
	Discarded = fmt.Sprintf("background processes were still writing %s after the command exited, and their further output is discarded", commandLimit)
)

// Watcher follows one command's outputs. The zero value is ready.
type Watcher struct{ copied atomic.Int64 }

// Count wraps the writer that one of the outputs is copied to.
func (w *Watcher) Count(to io.Writer) io.Writer { return counter{to, &w.copied} }

type counter struct {
	to    io.Writer
	bytes *atomic.Int64
}

func (c counter) Write(b []byte) (int, error) {
	c.bytes.Add(int64(len(b)))
	return c.to.Write(b)
}

// Remains is what a command has left.
type Remains struct {
	Pipes     []*os.File   // the reading ends of its outputs, which the caller keeps copying
	Processes func() []int // their IDs in this process's /proc
	Stdin     string       // the PipeName of its own input, which a server may have inherited
	ToKill    bool         // they are killed after the wait

	// With ToKill, these are as in sandbox.Ending.
	OnlyFilters bool
	Outputs     []string
	FailIfBusy  bool
	BestEffort  bool
}

// Outcome is what a wait has given up on. The zero value is nothing.
type Outcome struct {
	Message string
	Failed  bool // the command's result is incomplete
}

// Wait follows a command's exit. The pipes may still hold bytes afterwards.
func (w *Watcher) Wait(ctx context.Context, r Remains) Outcome {
	if !r.ToKill {
		return w.awaitSparing(ctx, r)
	}
	return w.end(ctx, r, newSorter(r))
}

// end is Wait for processes that are to be killed.
func (w *Watcher) end(ctx context.Context, r Remains, sorter *sorter) Outcome {
	var expired string
	if r.OnlyFilters {
		expired = w.awaitHelper(ctx, r, sorter)
	} else {
		sorter.sort(sorter.read(r.Processes())) // a filter may close its input during the wait
		expired = w.awaitAll(ctx, r)
		if len(r.Processes()) == 0 {
			return Outcome{Message: expired}
		}
	}
	var computing *process
	if r.FailIfBusy {
		computing = sorter.findWork(ctx, r.Processes)
	}
	limit := filterLimit
	if r.BestEffort {
		limit = taskLimit
	}
	unfinished := w.await(ctx, r, limit, sorter.killOthers)
	if unfinished != "" {
		if filter := sorter.livingFilter(r.Processes()); filter != nil {
			outcome := Outcome{Message: describeKilledFilter(filter, limit), Failed: !r.BestEffort}
			return r.nameKilled(outcome, inOrderOfIDs(sorter.killed))
		}
	}
	if sorter.servers.fellIdle {
		expired = ""
	}
	killed := inOrderOfIDs(sorter.killed)
	outcome := r.judgeKilled(killed, computing)
	if outcome.Failed && len(killed) == 1 {
		return outcome // it has the name
	}
	outcome.Message = cmp.Or(outcome.Message, expired, unfinished, r.warnOfRanOn(sorter.firstThatRanOn()))
	return r.nameKilled(outcome, killed)
}

// awaitAll kills no process.
func (w *Watcher) awaitAll(ctx context.Context, r Remains) (message string) {
	limit := commandLimit
	if r.ToKill {
		limit = taskLimit
	}
	return w.await(ctx, r, limit, func(pids []int) bool { return hasFilter(pids, r.Stdin) })
}

// awaitHelper gives all processes time if one of them may be shutting down.
func (w *Watcher) awaitHelper(ctx context.Context, r Remains, s *sorter) (message string) {
	others := s.helperCandidates(r.Processes)
	helper, found := findHelper(others, ticksSinceBoot())
	if !found {
		return ""
	}
	// A helper may pause although it holds none of the pipes.
	mayPause := func(pids []int) bool { return len(pids) > 0 && time.Since(s.exitedAt) < idleAfter }
	message = w.await(ctx, r, taskLimit, mayPause)
	if wasIdle := time.Since(s.exitedAt) < settleTime+2*idleAfter; !wasIdle {
		living := r.Processes()
		finished := slices.DeleteFunc(others, func(p process) bool { return slices.Contains(living, p.pid) || p.name == "sleep" })
		s.ranOn = slices.Concat([]process{helper}, finished)
	}
	return message
}

func (w *Watcher) await(ctx context.Context, r Remains, limit time.Duration, hasFilter func(pids []int) bool) (message string) {
	atExit := w.copied.Load()
	copied := atExit
	var cpu cpuWatch
	var wereQuiet []int // the processes of the last round, if it was quiet
	var spent, idle, silent, excused time.Duration
	last := time.Now()
	for pause := time.Millisecond; ; pause = min(2*pause, maxPause) {
		open, unread := pollPipes(r.Pipes)
		if !open && !r.ToKill {
			return ""
		}
		pids := r.Processes()
		filtering := hasFilter(pids)
		// A filter that is still starting has no pipe as its input yet.
		computing := cpu.busy(pids)
		quiet := !open && !filtering && !computing
		// A background script looks quiet for a moment between two of its commands.
		confirmed := r.OnlyFilters || len(pids) == 0 || slices.Equal(pids, wereQuiet)
		if quiet && confirmed {
			return ""
		}
		wereQuiet = nil
		if quiet {
			wereQuiet = pids
		}
		// If this process was stopped or starved, so probably were the others.
		step := min(time.Since(last), idleAfter/2)
		last = time.Now()
		before := copied
		copied = w.copied.Load()

		idle += step
		silent += step
		if unread || filtering || copied != before {
			idle, silent = 0, 0
		} else if computing {
			idle = 0
		}
		slowReader := unread && copied-atExit < backlogBytes && excused < readerLimit
		if slowReader {
			excused += step
		} else {
			spent += step
		}

		expired := spent >= limit
		switch {
		case idle >= idleAfter || ctx.Err() != nil:
			return ""
		case expired && r.ToKill:
			return Killed
		case expired && silent < limit/2:
			return Discarded
		case expired:
			return ""
		}
		time.Sleep(pause)
	}
}

// pollPipes reports whether any pipe still has a writer, and whether such a pipe holds bytes.
func pollPipes(pipes []*os.File) (open, unread bool) {
	for _, pipe := range pipes {
		raw, err := pipe.SyscallConn()
		if err != nil {
			continue
		}
		_ = raw.Control(func(fd uintptr) { // it fails once the reader has closed the pipe
			fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
			_, _ = unix.Poll(fds, 0) // after an interruption, the next round looks again
			if fds[0].Revents&unix.POLLHUP == 0 {
				open = true
				unread = unread || fds[0].Revents&unix.POLLIN != 0
			}
		})
	}
	return open, unread
}

// cpuWatch remembers the CPU time of some processes.
type cpuWatch struct{ ticks int }

// busy reports whether a process has computed since the last call, or waits for a CPU or a disk.
func (c *cpuWatch) busy(pids []int) (busy bool) {
	before := c.ticks
	c.ticks = 0
	for _, pid := range pids {
		p, _ := readProcess(pid) // one that has exited adds nothing
		c.ticks += p.ticks
		busy = busy || p.active
	}
	return busy || c.ticks != before
}
