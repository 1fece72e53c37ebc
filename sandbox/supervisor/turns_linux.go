package supervisor

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// leftoverDelay lets a filter of a step that has ended, as in >(tee log), write its last output.
const leftoverDelay = 100 * time.Millisecond

// leftoverPause separates the rounds in which a step's remaining processes are killed, since they may fork meanwhile.
const leftoverPause = time.Second

// turn is a step that waits or runs.
type turn struct {
	pid    int // of its srun
	number int
	cpus   int // 0 if it need not wait
}

// stepQueue starts steps in order, each once the job has CPUs for it.
type stepQueue struct {
	free    int // CPUs
	next    int // the number of the next step
	waiting []turn
}

// add and remove return the steps that can start.
func (q *stepQueue) add(t turn) []turn {
	if t.cpus == 0 {
		return []turn{t}
	}
	q.waiting = append(q.waiting, t)
	return q.due()
}

func (q *stepQueue) remove(t turn) []turn {
	if at := slices.Index(q.waiting, t); at >= 0 {
		q.waiting = slices.Delete(q.waiting, at, at+1)
	} else {
		q.free += t.cpus
	}
	return q.due()
}

func (q *stepQueue) due() (turns []turn) {
	for len(q.waiting) > 0 && q.waiting[0].cpus <= q.free {
		q.free -= q.waiting[0].cpus
		turns, q.waiting = append(turns, q.waiting[0]), q.waiting[1:]
	}
	return turns
}

// addStep takes the process of a srunStub.
func (s *supervisor) addStep(pid int) {
	const stubWords = 3 // bash -p srun
	defer collectGarbage()
	words, wordsErr := procList(pid, "cmdline")
	variables, variablesErr := procList(pid, "environ")
	if wordsErr != nil || variablesErr != nil || len(words) < stubWords {
		s.dropStep(pid, cmp.Or(wordsErr, variablesErr, error(syscall.ESRCH)))
		return
	}
	await, err := watchProcess(pid)
	if err != nil {
		s.dropStep(pid, err)
		return
	}
	t := turn{pid: pid, number: s.steps.next}
	s.steps.next++
	s.sruns[pid] = true
	// A step that is invalid starts at once, and reports that itself.
	caller := parseEnviron(variables)
	if step, err := parseStep(withInputs(words[stubWords:], caller, s.Strict), caller, s.Devices); err == nil && !step.overlaps {
		t.cpus = min(step.tasks*step.cpus, number(s.env["SLURM_CPUS_ON_NODE"]))
	}
	s.grant(s.steps.add(t))
	go func() {
		await()
		s.events <- func() { s.endStep(t) }
	}()
}

// collectGarbage keeps the supervisor from growing to Go's smallest heap, of 4 MiB, at the job's expense.
func collectGarbage() {
	runtime.GOMAXPROCS(1)
	runtime.GC()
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
func (s *supervisor) grant(turns []turn) {
	for _, t := range turns {
		variables, err := procList(t.pid, "environ")
		if err != nil {
			s.dropStep(t.pid, err)
			continue
		}
		name := turnPrefix + strconv.Itoa(t.pid)
		pipe, err := os.OpenFile(name, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		if err != nil {
			s.dropStep(t.pid, err)
			continue
		}
		os.Remove(name)
		go func() {
			defer pipe.Close()
			text := strings.Join(variables, "\x00")
			fmt.Fprintf(pipe, "\n%d %d\n%s", t.number, len(text), text) // it fails only if the step has been killed
		}()
	}
}

// readGrant returns a step's number, and the variables of its caller, some of which the stub's shell has changed.
func readGrant(pipe io.Reader) (step int, env environ, err error) {
	var size uint32
	if _, err := fmt.Fscanln(pipe, &step, &size); err != nil {
		return 0, nil, err
	}
	text := make([]byte, size)
	_, err = io.ReadFull(pipe, text)
	return step, parseEnviron(strings.Split(string(text), "\x00")), err
}

func (s *supervisor) endStep(t turn) {
	defer collectGarbage()
	delete(s.sruns, t.pid)
	s.after(leftoverDelay, func() { s.clearStep(t.number) })
	s.endTasks(t.pid)
	s.grant(s.steps.remove(t))
}

func (s *supervisor) clearStep(step int) {
	defer collectGarbage()
	killed := s.killLeftovers(step)
	if killed {
		fmt.Fprintf(s.log, "srun: warning: step %d has ended, so its remaining processes were killed\n", step)
	}
}

// stepMark names a variable that all processes of a step inherit.
func stepMark(step int) string { return "HOLDFAST_SRUN_" + strconv.Itoa(step) }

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
