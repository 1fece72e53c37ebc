package stepd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path"
	"strings"
	"syscall"
	"time"

	"holdfast/internal/shell"
)

// This file has how the start and the end of a step reach the node.

// statusOf returns a wait status without the mark of a core dump.
func statusOf(state syscall.WaitStatus) int {
	if state.Signaled() {
		return int(state.Signal())
	}
	return state.ExitStatus() << 8
}

// wasKilled takes the result of statusOf, for a task or for the shell around it.
func wasKilled(status int) bool { return status == int(syscall.SIGKILL) || status == killedCode<<8 }

// describe gives a turn all that the job needs to know about its step.
func (t *turn) describe(s *step, caller environ) {
	name := cmp.Or(s.given["job-name"], path.Base(s.command[0]))
	name = strings.ToValidUTF8(name[:min(len(name), MaxStepNameBytes)], "")
	t.note = StepNote{Name: name, Tasks: uint32(s.tasks), LimitMinutes: uint32(s.limit / time.Minute)}
	for _, share := range s.shares {
		t.note.CPUs += uint32(share.uses.cpus)
		t.note.MemoryMiB += uint32(share.uses.mib)
		t.note.GPUs += uint32(share.uses.gpus)
	}
	t.shares, t.choice, t.quiet = s.shares, s.choice, s.given.has("quiet")
	for variable := range caller {
		if ancestor, ok := strings.CutPrefix(variable, stepMarkPrefix); ok {
			t.ancestors = append(t.ancestors, number(ancestor))
		}
	}
}

// isRecorded reports whether a step has started, and is valid.
func (t *turn) isRecorded() bool { return t.note.Tasks > 0 && t.number != unnumbered }

func (t *turn) tellNode() {
	t.note.Number = uint32(t.number)
	text, _ := json.Marshal(t.note) // it has only plain values
	fmt.Println(NoteStep + string(text))
}

// stepEnded frees what a step holds. Its srun says that before it exits, so the script's next step need not wait.
func (s *supervisor) stepEnded(t *turn, status int) {
	if t.isRecorded() && !t.note.Ended {
		t.note.Ended, t.note.Status, t.note.WithJob = true, uint16(status), s.stopping
		t.note.OutOfMemory = wasKilled(status) && !t.cancelled && (t.oomElsewhere || t.runsOn(0) && memoryKills() > t.oomKills)
		t.tellNode()
	}
	s.grant(s.steps.remove(t))
}

// reportEnd takes the error with which srun is about to exit.
func (s *step) reportEnd(err error) {
	status := s.status
	switch code, silent := errors.AsType[exitCode](err); {
	case status != 0 || err == nil:
	case silent:
		status = int(code) << 8
	default:
		status = 1 << 8
	}
	_ = tell("ended", fmt.Sprint(os.Getpid(), status, s.outOfMemory)) // it fails only as the job ends
}

// runInTerminal gives a task its files themselves, unless its lines need a label. It shares
// a process group with srun, so that the terminal's signals reach the task directly.
func (s *step) runInTerminal(env environ, files [3]*os.File) error {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGINT, syscall.SIGQUIT) // unlike Ignore, this is not inherited
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGTERM)
	labelled := &taskStreams{}
	if s.given.has("label") {
		var err error
		if files[1], err = labelled.addOutput(files[1], "0: "); err != nil {
			return err
		}
	}
	pid, err := startTask(s.command, env, files, false)
	if err != nil {
		return err
	}
	announceTask(pid)
	announceLaunch()
	labelled.started()
	go func() {
		for received := range signals {
			signalAll([]int{pid}, received.(syscall.Signal))
		}
	}()
	state := awaitEnd(pid)
	_ = tell("relayed", pid)
	s.status = statusOf(state)
	err = labelled.await(leftoverPause)
	if code := shell.ExitCode(state); code != 0 {
		return exitCode(code)
	}
	return err
}
