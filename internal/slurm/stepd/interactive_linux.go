package stepd

import (
	"cmp"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

const (
	// clientTimeout is how long an interactive job waits for srun to start its command, and to fetch the last output.
	clientTimeout   = time.Minute
	callerPoll      = 5 * time.Second
	readyPoll       = 2 * time.Millisecond
	interruptedCode = 128 + 2
)

// session is how far the command of an interactive job has come.
type session int

const (
	awaited session = iota
	attached
	ended
)

// hasSession reports whether this supervisor waits for the command of an interactive job.
func (s *supervisor) hasSession() bool { return s.Interactive && s.member.Rank == 0 }

// isSessionStep reports whether a process that asks for a turn does so in runSessionStep.
func (s *supervisor) isSessionStep(pid int) bool {
	return s.session != awaited && pid == s.sessionPID && callsSrun(s.Arguments)
}

func callsSrun(command []string) bool { return len(command) > 0 && command[0] == Srun }

func (s *supervisor) awaitSession() {
	s.code = interruptedCode
	s.after(clientTimeout, func() {
		if s.session == awaited {
			s.report("srun did not start its command")
			s.code, s.done = 1, true
		}
	})
}

func (s *supervisor) serveSession(verb, argument string) {
	switch verb {
	case "attach", "hold":
		s.session, s.sessionPID = attached, number(argument)
		go func() {
			if await, err := watchProcess(number(argument)); err == nil {
				await()
			}
			s.queueRequest("detached")
		}()
	case "result":
		s.session, s.code = ended, number(argument)
		s.after(clientTimeout, s.endWithoutCaller)
	case "silent":
		if s.ask(AskCaller) != "true" {
			s.report("the job has heard nothing from salloc, and ends")
			s.code, s.done = 1, true
		}
	case "detached":
		s.done = s.session != ended
	}
}

// endWithoutCaller ends a job whose srun has not finished it, unless that may still come back for the last output.
func (s *supervisor) endWithoutCaller() {
	if s.ask(AskCaller) == "true" {
		s.after(callerPoll, s.endWithoutCaller)
		return
	}
	s.done = true
}

// awaitSupervisor returns once the job has started. The sandbox ends if it cannot.
func awaitSupervisor() (supervisor, script int) {
	for {
		if supervisor, script, err := readPIDs(); err == nil {
			return supervisor, script
		}
		time.Sleep(readyPoll)
	}
}

// runInteractive runs the command of an interactive job, and tells the supervisor how it ended.
func runInteractive() error {
	awaitSupervisor()
	if err := tell("attach", os.Getpid()); err != nil {
		return err
	}
	code := reportError("slurmstepd", runSession())
	_ = tell("result", code) // a job that is being stopped has its own result
	return exitCode(code)
}

func runSession() error {
	settings, err := readSettings()
	arguments, argumentsErr := os.ReadFile(argumentsFile)
	submitters, environErr := os.ReadFile(environFile)
	if err := cmp.Or(err, argumentsErr, environErr); err != nil {
		return err
	}
	settings.adopt()
	job := jobEnviron()
	job.set("SLURM_STEP_ID SLURM_STEPID", "0")
	command := strings.Split(string(arguments), "\x00")
	env := job.withSubmitters(strings.Split(string(submitters), "\x00"))
	if callsSrun(command) && !isTerminal(os.Stdin) {
		return exitCode(reportError("srun", runSessionStep(command[1:], env)))
	}
	// An interactive shell ignores SIGTERM. This process does not, and its end hangs up the terminal.
	// A stored job of 0.13.0 may also name its command directly.
	files, err := job.jobStreams().open(job)
	if err != nil {
		return err
	}
	// In a terminal, Ctrl-C is for the command alone. Unlike Ignore, this is not inherited.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGINT, syscall.SIGQUIT)
	command[0] = orInDirectory(command[0], env["PATH"])
	pid, err := startTask(command, env, files, false)
	if err != nil {
		return err
	}
	return exitCode(awaitChild(pid))
}

// runSessionStep is the job's own srun. Starting srunStub for it would take three more programs, and a sixth of a short job's time.
func runSessionStep(words []string, env environ) error {
	l, err := awaitSessionTurn(env)
	if err != nil {
		return refusal{err}
	}
	os.Clearenv() // srun passes its own variables on to its other nodes
	err = l.run(words)
	if l.terminated { // the job was stopped, whatever its tasks have made of that
		reportError("srun", err)
		return exitCode(terminatedCode)
	}
	return err
}

func awaitSessionTurn(env environ) (*launch, error) {
	if err := os.WriteFile(sessionEnvironFile, []byte(strings.Join(env.list(), "\x00")), 0o600); err != nil {
		return nil, err
	}
	pipe, err := openTurnPipe()
	if err != nil {
		return nil, err
	}
	defer pipe.Close()
	if err := tell("step", os.Getpid()); err != nil {
		return nil, err
	}
	return awaitGrant(pipe, os.Stderr)
}
