package stepd

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// leftoverDelay lets a filter of a step that has ended, as in >(tee log), write its last output.
const leftoverDelay = 100 * time.Millisecond

// leftoverPause separates the rounds in which a step's remaining processes are killed, since they may fork meanwhile.
const leftoverPause = time.Second

// addStep takes the process of a srunStub, or of runSessionStep.
func (s *supervisor) addStep(pid int) {
	defer s.collectGarbageOf(pid)
	words, wordsErr := s.argumentsOf(pid)
	variables, variablesErr := s.variablesOf(pid)
	if err := cmp.Or(wordsErr, variablesErr); err != nil {
		s.dropStep(pid, err)
		return
	}
	await, err := watchProcess(pid)
	if err != nil {
		s.dropStep(pid, err)
		return
	}
	if s.isSessionStep(pid) {
		s.code = killedCode // it passes on other signals, and then reports a result
	}
	t, caller := &turn{pid: pid}, parseEnviron(variables)
	s.sruns[pid] = t
	// An invalid step starts at once, and reports that itself. So does one on another node, which then calls srun on the first.
	if step, err := s.parseStep(words, caller, s.env); err == nil && s.member.Rank == 0 {
		t.describe(step, caller)
	}
	due := s.steps.add(t)
	if len(due) == 0 && !t.quiet {
		t.toldWait = true
		respond(pid, "srun: Job "+s.env["SLURM_JOB_ID"]+" step creation temporarily disabled, retrying (Requested nodes are busy)")
	}
	s.grant(due)
	go s.awaitSrun(pid, await)
}

// argumentsOf returns those of an srun that waits for its turn.
func (s *supervisor) argumentsOf(pid int) ([]string, error) {
	const stubWords = 3 // bash -p srun
	if s.isSessionStep(pid) {
		return s.Arguments[1:], nil
	}
	words, err := procList(pid, "cmdline")
	if len(words) < stubWords {
		return nil, cmp.Or(err, error(syscall.ESRCH))
	}
	return words[stubWords:], err
}

// variablesOf returns those of an srun that waits for its turn.
func (s *supervisor) variablesOf(pid int) ([]string, error) {
	if !s.isSessionStep(pid) {
		return procList(pid, "environ")
	}
	text, err := os.ReadFile(sessionEnvironFile)
	return strings.Split(string(text), "\x00"), err
}

func (s *supervisor) awaitSrun(pid int, await func()) {
	await()
	s.queueRequest("gone " + strconv.Itoa(pid)) // behind what srun has said about its end
}

// collectGarbage keeps the supervisor from growing to Go's smallest heap, of 4 MiB, at the job's expense.
func collectGarbage() {
	runtime.GOMAXPROCS(1)
	runtime.GC()
}

// collectGarbageOf skips an interactive job's own step. A job has only one, and its caller would wait for the collection.
func (s *supervisor) collectGarbageOf(srun int) {
	if !s.isSessionStep(srun) {
		collectGarbage()
	}
}

// dropStep fails the job, unless the step's srun has only been killed.
func (s *supervisor) dropStep(pid int, err error) {
	gone := errors.Is(err, syscall.ESRCH) || errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENXIO) || errors.Is(err, os.ErrPermission)
	if !gone {
		s.refused = cmp.Or(s.refused, "srun: error: "+err.Error())
	}
	if pid > 1 {
		signalAll([]int{pid}, syscall.SIGKILL)
	}
}

// grant wakes each stub with an empty line. What follows is for readGrant.
func (s *supervisor) grant(turns []*turn) {
	for _, t := range turns {
		if t.isRecorded() {
			t.oomKills = memoryKills()
			t.tellNode()
		}
		if t.toldWait {
			respond(t.pid, "srun: Step created for job "+s.env["SLURM_JOB_ID"])
		}
		variables, err := s.variablesOf(t.pid)
		if err != nil {
			s.dropStep(t.pid, err)
			continue
		}
		places, _ := json.Marshal(t.places()) // it has only plain values
		name := turnPrefix + strconv.Itoa(t.pid)
		pipe, err := os.OpenFile(name, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		if err != nil {
			s.dropStep(t.pid, err)
			continue
		}
		os.Remove(name)
		go func() {
			defer pipe.Close()
			text := string(places) + "\x00" + strings.Join(variables, "\x00")
			fmt.Fprintf(pipe, "\n%d %d\n%s", t.number, len(text), text) // it fails only if the step has been killed
		}()
	}
}

// awaitGrant reads a turn's pipe as srunStub does. It prints the lines that come before the grant.
func awaitGrant(pipe io.Reader, messages io.Writer) (*launch, error) {
	lines := bufio.NewReader(pipe)
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return nil, err
		}
		if line == "\n" {
			return readGrant(lines)
		}
		fmt.Fprint(messages, line)
	}
}

// readGrant returns all of a launch but its words. It has the caller's variables, because the stub's shell has changed some.
func readGrant(pipe io.Reader) (*launch, error) {
	var l launch
	var size uint32
	if _, err := fmt.Fscanln(pipe, &l.Step, &size); err != nil {
		return nil, err
	}
	text := make([]byte, size)
	if _, err := io.ReadFull(pipe, text); err != nil {
		return nil, err
	}
	parts := strings.Split(string(text), "\x00")
	l.Caller = parseEnviron(parts[1:])
	return &l, json.Unmarshal([]byte(parts[0]), &l.Places)
}

func (s *supervisor) endStep(t *turn) {
	defer s.collectGarbageOf(t.pid)
	delete(s.sruns, t.pid)
	s.after(leftoverDelay, func() { s.clearStep(t.number) })
	s.endTasks(t.pid)
	s.stepEnded(t, int(syscall.SIGKILL)) // unless its srun has said otherwise
}

func (s *supervisor) clearStep(step int) {
	defer collectGarbage()
	killed := s.killLeftovers(step)
	if killed {
		fmt.Fprintf(s.log, "srun: warning: step %d has ended, so its remaining processes were killed\n", step)
	}
}

const stepMarkPrefix = "HOLDFAST_SRUN_"

// stepMark names a variable that all processes of a step inherit.
func stepMark(step int) string { return stepMarkPrefix + strconv.Itoa(step) }

// killLeftovers ends what a step has left, as Slurm does. While the job stops, they have its grace instead.
func (s *supervisor) killLeftovers(step int) (killed bool) {
	if s.stopping {
		return false
	}
	killed = signalAll(processesWith(stepMark(step)), syscall.SIGKILL)
	if killed {
		s.after(leftoverPause, func() { s.killLeftovers(step) })
	}
	return killed
}
