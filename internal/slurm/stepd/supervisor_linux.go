package stepd

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"holdfast/internal/gang"
)

const (
	// remainsPoll is how often a job that is stopping looks for its remaining processes.
	remainsPoll = 50 * time.Millisecond

	killedCode, terminatedCode = 128 + 9, 128 + 15
)

// supervisor is the state of a running job.
type supervisor struct {
	*Payload
	env     environ
	node    nodeLines
	control *os.File
	log     *os.File // the script's standard error
	events  chan func()

	script  int // its process and group; 0 in an interactive job
	steps   stepQueue
	relayed map[int]int   // process groups that get SIGTERM through their srun, and its process
	sruns   map[int]*turn // the processes of the steps that wait or run
	warning warning

	session    session
	sessionPID int // the process that has attached

	member   gang.Member
	follower follower

	stopping, requeued, cancelled bool
	termSent                      bool     // to the job's processes
	refused                       string   // the first refusal's message
	lacking                       []string // see writeStubs
	code                          int
	done                          bool
}

func supervise() (err error) {
	s := &supervisor{env: jobEnviron(), log: os.Stderr, events: make(chan func()), relayed: map[int]int{}, sruns: map[int]*turn{}}
	terms := make(chan os.Signal, 1)
	signal.Notify(terms, syscall.SIGTERM)
	input := bufio.NewReader(os.Stdin)
	if s.Payload, err = Unpack(input); err != nil {
		return fmt.Errorf("read the job's script: %w", err)
	}
	s.node = readNodeLines(input)
	s.member = s.env.membership()
	s.steps = newStepQueue(s.resources(s.env), s.member.Size)
	if err := s.start(); err != nil {
		s.report("%v", err)
		if s.member.Rank == 0 {
			s.collectOutcomes(terms) // so that the followers stop at once
		}
		return exitCode(1)
	}
	go s.readRequests()
	for !s.done {
		select {
		case event := <-s.events:
			event()
		case record := <-s.node.records:
			s.followRecord(record)
		case <-terms:
			if s.member.Rank > 0 {
				s.stopFollower()
			} else {
				s.terminate(s.ask(AskStop))
			}
		}
	}
	if s.member.Rank > 0 {
		return s.follower.verdict()
	}
	return s.verdict(terms)
}

func (s *supervisor) start() (err error) {
	if s.lacking, err = writeStubs(s.Programs, parseEnviron(s.Environ)["PATH"]); err != nil {
		return err
	}
	s.Programs = nil
	if s.control, err = fillDir(s.Payload); err != nil {
		return err
	}
	if err := s.env.writeDefaults(s.Environ); err != nil {
		return err
	}
	if err := s.awaitRecord(); err != nil {
		return err
	}
	s.adopt()
	serve, err := s.listen()
	if err != nil {
		return err
	}
	switch {
	case s.member.Rank > 0:
	case s.Interactive:
		s.awaitSession()
	default:
		if err := s.startScript(); err != nil {
			return err
		}
	}
	defer serve() // the other nodes' requests need this file
	return os.WriteFile(pidsFile, fmt.Appendln(nil, os.Getpid(), s.script), 0o600)
}

func (s *supervisor) startScript() error {
	streams, restarted := s.env.jobStreams(), s.env.has("SLURM_RESTART_COUNT")
	// Nothing else goes to the task's log, which colleagues can read.
	fmt.Println("the output is in", s.env.fileName(streams.output))
	if restarted && !s.Requeue { // a restore queues even such a job again
		return errors.New("the job has --no-requeue, and may have run already: check its results, and submit it again if needed")
	}
	if !restarted && !streams.appends() {
		if err := errors.Join(keepOldLog(streams.output, s.env), keepOldLog(streams.errors, s.env)); err != nil {
			return err
		}
	}
	streams.input, streams.output = cmp.Or(streams.input, os.DevNull), cmp.Or(streams.output, os.DevNull)
	files, err := streams.open(s.env)
	s.log = files[2]
	if err != nil {
		return err
	}
	s.env["ENVIRONMENT"] = "BATCH"
	s.script, err = startTask(append([]string{scriptFile}, s.Arguments...), s.env.withSubmitters(s.Environ), files, true)
	if err != nil {
		return fmt.Errorf("start the script: %w", err)
	}
	go func() {
		code := awaitChild(s.script)
		s.events <- func() { s.code = code }
		s.queueRequest("exited")
	}()
	return nil
}

func (s *supervisor) after(delay time.Duration, event func()) {
	time.AfterFunc(delay, func() { s.events <- event })
}

func (s *supervisor) report(format string, args ...any) {
	fmt.Fprintf(s.log, "slurmstepd: error: "+format+"\n", args...)
}

// ask returns "" if the node has gone.
func (s *supervisor) ask(question string) string {
	fmt.Println(question)
	return <-s.node.answers
}

// queueRequest puts one of the supervisor's own behind those that the job's processes have made. It may block.
func (s *supervisor) queueRequest(verb string) {
	_, _ = io.WriteString(s.control, "\n"+verb+"\n") // this process holds both ends
}

func (s *supervisor) readRequests() {
	for requests := bufio.NewReader(s.control); ; {
		line, _, err := requests.ReadLine()
		if err != nil {
			return
		}
		verb, argument, _ := strings.Cut(string(line), " ")
		s.events <- func() { s.serve(verb, argument) }
	}
}

func (s *supervisor) serve(verb, argument string) {
	switch verb {
	case "step":
		s.addStep(number(argument))
	case "ended":
		var srun, status int
		var outOfMemory bool
		_, _ = fmt.Sscan(argument, &srun, &status, &outOfMemory) // no process has the ID 0
		if t := s.sruns[srun]; t != nil {
			t.oomElsewhere = outOfMemory
			s.stepEnded(t, status)
		}
	case "gone":
		if t := s.sruns[number(argument)]; t != nil {
			s.endStep(t)
		}
	case "timeout":
		if t := s.sruns[number(argument)]; t != nil {
			s.timeOut(t)
		}
	case "signal":
		s.serveSignal(argument)
	case "standin":
		s.startStandIn(number(argument))
	case "relay":
		task, srun, _ := strings.Cut(argument, " ")
		s.relayed[number(task)] = number(srun)
	case "launched":
		if t := s.sruns[number(argument)]; t != nil {
			t.launched = true
		}
	case "relayed":
		s.dropRelayed(number(argument))
	case "refused":
		s.refused = cmp.Or(s.refused, argument)
	case "requeue":
		if s.Requeue && !s.cancelled {
			s.requeued = true
			fmt.Println(NoteRequeue)
			s.terminate("requeued")
		}
	case "cancel":
		s.cancelled, s.requeued = true, false
		fmt.Println(NoteCancel)
		s.terminate("cancelled")
	case "exited":
		s.awaitRemains()
	case "finish":
		s.done = true
	default:
		if s.member.Rank > 0 {
			s.serveFollower(verb, argument)
		} else {
			s.serveSession(verb, argument)
		}
	}
}

// awaitRemains follows the script's end. While the job is stopping, its other processes have the rest of the grace.
func (s *supervisor) awaitRemains() {
	switch {
	case !s.stopping:
		s.done = true
	case signalAll(s.groups(), 0):
		s.after(remainsPoll, s.awaitRemains)
	default:
		go s.queueRequest("finish")
	}
}

// terminate acts once, when the node or the job itself asks for its end.
func (s *supervisor) terminate(reason string) {
	if s.stopping {
		return
	}
	s.stopping = true
	s.tellFollowers("stopping")
	cause := map[string]string{"requeued": " DUE TO JOB REQUEUE", "timeout": " DUE TO TIME LIMIT", "preempted": " DUE TO PREEMPTION"}[reason]
	s.report("*** JOB %s ON %s CANCELLED AT %s%s ***", s.env["SLURM_JOB_ID"], s.env["HOSTNAME"], time.Now().Format("2006-01-02T15:04:05"), cause)
	checkpoints := s.Preemptible && s.Signal != "" && !s.cancelled && reason != "requeued" && reason != "timeout"
	if checkpoints {
		checkpoints = s.sendWarning()
	}
	if checkpoints {
		s.after(s.Grace*2/3, s.sendTerm)
	} else {
		s.sendTerm()
	}
	s.after(s.Grace, func() { signalAll(s.groups(), syscall.SIGKILL) })
}

// sendWarning sends the signal of --signal, and reports whether anything gets it.
func (s *supervisor) sendWarning() (sent bool) {
	target := s.signalTarget(s.SignalTarget)
	sent = sendHere(s.Signal, target, s.script)
	if target != "steps" {
		return sent
	}
	s.tellFollowers("signal-steps " + s.Signal)
	return sent || slices.ContainsFunc(s.steps.running, func(t *turn) bool { return t.isRecorded() && !t.runsOn(0) })
}

func (s *supervisor) sendTerm() {
	s.termSent = true
	s.tellFollowers("terminate")
	if s.hasSession() { // its command is no descendant, and the sandbox ends it
		s.code, s.done = terminatedCode, true
		return
	}
	viaSrun := func(group int) bool { return s.relayed[-group] != 0 } // a task would get it twice
	signalAll(slices.DeleteFunc(s.groups(), viaSrun), syscall.SIGTERM)
}

// groups returns those of the script and its descendants, for signalAll. Programs such as timeout start their own.
func (s *supervisor) groups() []int {
	if s.hasSession() {
		return nil
	}
	var groups []int
	if s.script != 0 {
		groups = append(groups, -s.script)
	}
	// An srun has no variables.
	pids := slices.AppendSeq(processesWith("SLURM_TASK_PID"), maps.Keys(s.sruns))
	for _, pid := range pids {
		group, _ := syscall.Getpgid(pid) // -1 if it has ended
		if group > 1 && group != syscall.Getpgrp() && !slices.Contains(groups, -group) {
			groups = append(groups, -group)
		}
	}
	return groups
}

// nodeOutcome is what one of the job's nodes has to say at its end.
type nodeOutcome struct {
	Limits      string // those that were reached
	MemoryKills int
	Refused     string
}

func (s *supervisor) outcome() nodeOutcome {
	return nodeOutcome{Limits: s.ask(AskLimits), MemoryKills: memoryKills(), Refused: s.refused}
}

// verdict reports the limits that the job has reached, and returns how it has ended.
func (s *supervisor) verdict(terms <-chan os.Signal) exitCode {
	s.explainNotFound()
	outcomes, killed := s.collectOutcomes(terms), false
	for rank, outcome := range outcomes {
		node := ""
		if s.member.Size > 1 {
			node = s.env.nodeNames()[rank] + ": "
		}
		if outcome.Limits != "" {
			s.report("%s%s", node, outcome.Limits)
		}
		if outcome.MemoryKills > 0 {
			s.report("%sDetected %d oom-kill event(s) in StepId=%s.batch: raise --mem", node, outcome.MemoryKills, s.env["SLURM_JOB_ID"])
			killed = true
		}
		s.refused = cmp.Or(s.refused, outcome.Refused)
	}
	if killed && outcomes[0].MemoryKills == 0 {
		s.awaitBlame(terms)
	}
	switch {
	case killed:
		return killedCode
	case s.cancelled || s.requeued: // jobs that depend on this one must not take that for success
		return terminatedCode
	case s.code == 0 && s.refused != "":
		s.report("the job has failed, because one of its commands was refused: %s", s.refused)
		return 1
	}
	return exitCode(s.code)
}

func memoryKills() int {
	for _, name := range []string{"/sys/fs/cgroup/memory.events", "/sys/fs/cgroup/memory/memory.oom_control"} {
		text, _ := os.ReadFile(name) // each version of cgroups has one of them
		for line := range strings.Lines(string(text)) {
			if count, ok := strings.CutPrefix(line, "oom_kill "); ok {
				return number(strings.TrimSpace(count))
			}
		}
	}
	return 0
}
