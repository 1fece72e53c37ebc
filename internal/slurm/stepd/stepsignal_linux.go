package stepd

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const noSuchStep = exitCode(NoSuchStepCode)

// signalStep has the supervisor signal the tasks of one step.
func signalStep(name string, step int) error {
	if self := awaitMembership(); self.Rank > 0 {
		return signalStepOnFirst(self, name, step)
	}
	pipe, err := openTurnPipe()
	if err != nil {
		return err
	}
	defer os.Remove(pipe.Name())
	defer pipe.Close()
	if err := tell("signal", fmt.Sprint(os.Getpid(), step, " "+name)); err != nil {
		return err
	}
	response, err := bufio.NewReader(pipe).ReadString('\n')
	if err == nil && response != "sent\n" {
		return noSuchStep
	}
	return err
}

// cancelOwnSteps is scancel, if that names only steps of this job, or sends the job itself a signal.
func cancelOwnSteps(args []string, env environ) (handled bool, err error) {
	name, steps := "KILL", []int(nil)
	var whole, batch, full bool
	for i := 0; i < len(args); i++ {
		job, step, _ := strings.Cut(args[i], ".")
		n, err := strconv.ParseUint(step, 10, 31)
		switch word := args[i]; {
		case err == nil && env.isThisJob(job):
			steps = append(steps, int(n))
		case env.isThisJob(word):
			whole = true
		case word == "-b" || word == "--batch":
			batch = true
		case word == "-f" || word == "--full":
			full = true
		case (word == "-s" || word == "--signal") && i+1 < len(args):
			i++
			name = args[i]
		case strings.HasPrefix(word, "--signal="), strings.HasPrefix(word, "-s"):
			name = strings.TrimPrefix(strings.TrimPrefix(word, "-s"), "--signal=")
		default:
			return false, nil
		}
	}
	name = strings.TrimPrefix(cmp.Or(unix.SignalName(syscall.Signal(number(name))), strings.ToUpper(name)), "SIG")
	switch {
	case unix.SignalNum("SIG"+name) == 0:
		return false, nil
	case whole && len(steps) == 0 && name != "KILL":
		signalOwnJob(name, batch, full, env)
		return true, nil
	case whole || batch || full || len(steps) == 0:
		return false, nil
	}
	if !env.passesCancelFilters(parseEnviron(os.Environ())) {
		return true, nil
	}
	var failures []error
	for _, step := range steps {
		err := signalStep(name, step)
		if errors.Is(err, noSuchStep) {
			err = fmt.Errorf("step %s.%d does not run: Invalid job id specified", env["SLURM_JOB_ID"], step)
		}
		failures = append(failures, err)
	}
	return true, errors.Join(failures...)
}

// signalOwnJob takes scancel's --batch and --full, and the node's variables.
func signalOwnJob(name string, batch, full bool, job environ) {
	caller := parseEnviron(os.Environ())
	if !job.passesCancelFilters(caller) {
		return
	}
	target := "steps"
	switch {
	case full || IsTrue(caller["SCANCEL_FULL"]):
		target = "all"
	case batch || IsTrue(caller["SCANCEL_BATCH"]):
		target = "batch"
	}
	signal.Ignore(unix.SignalNum("SIG" + name)) // this process may be among the targets
	sent := sendEverywhere(name, target)
	if !sent {
		fmt.Fprintln(os.Stderr, "scancel: warning: the job has no step from srun to signal: use --batch or --full")
	}
}

// serveSignal takes the process that waits for the response, a step's number and a signal's name.
func (s *supervisor) serveSignal(request string) {
	var caller, step int
	var name string
	if _, err := fmt.Sscan(request, &caller, &step, &name); err != nil {
		return
	}
	at := slices.IndexFunc(s.steps.running, func(t *turn) bool { return t.isRecorded() && t.number == step })
	if at < 0 {
		respond(caller, "none")
		return
	}
	t := s.steps.running[at]
	if !t.launched { // a later task would miss the signal
		s.after(remainsPoll, func() { s.serveSignal(request) })
		return
	}
	respond(caller, "sent") // first, since the caller may be part of the step
	signal := unix.SignalNum("SIG" + name)
	if signal == syscall.SIGKILL {
		s.report("%s", cancelledStep(s.env, step, s.env.nodeNames()[t.shares[0].Node], ""))
	}
	s.signalTasks(t, signal)
}

// cancelledStep returns Slurm's message about a step that is being stopped, given the name of its first node.
func cancelledStep(env environ, step int, node, cause string) string {
	return fmt.Sprintf("*** STEP %s.%d ON %s CANCELLED AT %s%s ***", env["SLURM_JOB_ID"], step, node, time.Now().Format("2006-01-02T15:04:05"), cause)
}

// signalTasks signals the processes of a step, but not its srun.
func (s *supervisor) signalTasks(t *turn, signal syscall.Signal) {
	for _, share := range t.shares {
		if share.Node != s.member.Rank {
			s.tellMember(share.Node, fmt.Sprint("signal-tasks ", t.number, int(signal)))
		}
	}
	targets := processesWith(stepMark(t.number))
	for task, srun := range s.relayed {
		if srun == t.pid && !slices.Contains(targets, task) {
			targets = append(targets, task)
		}
		if srun == t.pid && signal == syscall.SIGKILL {
			targets = append(targets, -task)
		}
	}
	t.cancelled = t.cancelled || signal == syscall.SIGKILL
	signalAll(targets, signal)
}

// startTimer is srun's part in --time. The message goes to the step's caller, who may be outside the job.
func (s *step) startTimer(env environ) {
	if s.limit == 0 {
		return
	}
	names := maps.Clone(env) // the step changes its own
	time.AfterFunc(s.limit, func() {
		fmt.Fprintln(os.Stderr, "slurmstepd: error:", cancelledStep(names, number(names["SLURM_STEP_ID"]), s.nodeNames[s.shares[0].Node], " DUE TO TIME LIMIT"))
		_ = tell("timeout", os.Getpid()) // it fails only as the job ends
	})
}

// timeOut ends a step at its time limit, with the job's grace. The script goes on.
func (s *supervisor) timeOut(t *turn) {
	if t.note.Ended || s.stopping {
		return
	}
	t.note.TimedOut = true
	s.signalTasks(t, syscall.SIGCONT)
	s.signalTasks(t, syscall.SIGTERM)
	s.after(s.Grace, func() {
		if !t.note.Ended {
			s.signalTasks(t, syscall.SIGKILL)
		}
	})
}

// openTurnPipe creates the named pipe on which the supervisor responds to this process.
func openTurnPipe() (*os.File, error) {
	name := turnPrefix + strconv.Itoa(os.Getpid())
	if err := syscall.Mkfifo(name, 0o600); err != nil && !errors.Is(err, os.ErrExist) {
		return nil, fmt.Errorf("create %s: %w", name, err)
	}
	return os.OpenFile(name, os.O_RDWR, 0)
}

// respond writes a line to the named pipe on which a process waits, unless that has gone.
func respond(pid int, line string) {
	pipe, err := os.OpenFile(turnPrefix+strconv.Itoa(pid), os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return
	}
	defer pipe.Close()
	_ = pipe.SetWriteDeadline(time.Now().Add(remainsPoll)) // it can only be full if the job has filled it
	fmt.Fprintln(pipe, line)
}
