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
	"strconv"
	"syscall"

	"holdfast/internal/shell"

	"golang.org/x/sys/unix"
)

// launch is all from which each node of a step works out its own part.
type launch struct {
	Words  []string // srun's arguments
	Caller environ
	Step   int
	Places []place

	terminated bool // srun has got SIGTERM
}

// runStep is srun once its turn has come. It takes the number of the descriptor that has its grant.
func runStep(descriptor string, words []string) error {
	if number(descriptor) == 0 {
		return refuse("cannot write to %s: it may be full", Dir)
	}
	pipe := os.NewFile(uintptr(number(descriptor)), "turn")
	l, err := readGrant(pipe)
	pipe.Close()
	if err != nil {
		return refusal{err}
	}
	return l.run(words)
}

// run takes srun's arguments, and returns once the step has ended.
func (l *launch) run(words []string) error {
	job, err := readDefaults()
	if err != nil {
		return refusal{err}
	}
	l.Words = words
	errorCode = ErrorCode(l.Caller.lookup)
	if mask, isSet := Umask(l.Caller.lookup); isSet {
		syscall.Umask(mask)
	}
	if self := job.membership(); self.Rank > 0 {
		return runSrunOnFirst(self, l)
	}
	s, env, err := l.read(job)
	if err != nil {
		return err
	}
	if s.warning != "" {
		fmt.Fprintln(os.Stderr, "srun: warning:", s.warning)
	}
	s.startTimer(env)
	err = s.run(l, env)
	s.reportEnd(err)
	return err
}

// read returns a step and the variables of its tasks on this node. It takes the result of readDefaults.
func (l *launch) read(job environ) (*step, environ, error) {
	settings, settingsErr := readSettings()
	node, nodeErr := readNodeEnviron()
	if err := cmp.Or(settingsErr, nodeErr); err != nil {
		return nil, nil, refusal{err}
	}
	caller := maps.Clone(l.Caller)
	s, err := settings.parseStep(l.Words, caller, job)
	if err == nil {
		err = s.takePlaces(l.Places, job.membership())
	}
	if err == nil {
		gpus := maps.Clone(job)
		gpus["CUDA_VISIBLE_DEVICES"] = node["CUDA_VISIBLE_DEVICES"] // the submitter may have replaced the default
		maps.Copy(caller, parseEnviron(s.local().variables(gpus)))
		err = s.bindGPUs(caller) // to those that it has been given
	}
	if _, rejected := errors.AsType[rejection](err); rejected {
		return nil, nil, fmt.Errorf("%s %s: %w", "Unable to create step for job", job["SLURM_JOB_ID"], err)
	}
	if err != nil {
		return nil, nil, refusal{err}
	}
	if err := s.checkJobID(job); err != nil {
		return nil, nil, err
	}
	dir := s.given["chdir"]
	if _, err := os.Stat(dir + "/"); err != nil && s.nodeID >= 0 {
		s.reportEnd(err)
		return nil, nil, refuse("%s is not a directory", dir)
	}
	if !settings.Interactive && signal.Ignored(unix.SIGINT) {
		// A shell ignores it for a command in the background. Unlike that, a handler is not inherited.
		signal.Notify(make(chan os.Signal, 1), unix.SIGINT)
	}
	s.grace = settings.Grace
	s.callersPath = caller["PATH"]
	s.submitted = slices.DeleteFunc(slices.Collect(maps.Keys(node)), job.has)
	return s, s.environ(l.Step, caller, node), nil
}

// environ returns the variables of the step's tasks on this node.
func (s *step) environ(id int, caller, node environ) environ {
	env := maps.Clone(caller)
	list := cmp.Or(s.given["export"], env["SRUN_EXPORT_ENV"], env["SLURM_EXPORT_ENV"], "ALL")
	env.export(list, node)
	// What the submitter has exported is no default, even if it has the same value.
	node = maps.Clone(node)
	for _, name := range s.submitted {
		if exports(list, name) {
			delete(node, name)
		}
	}
	hasOneTasksCPUs := env.has("SLURM_CPUS_PER_TASK") && number(node["SLURM_NTASKS"]) > 1
	if len(s.local().ranks) > 1 {
		s.shareAmongTasks(env, node)
	} else if s.ownCPUs || hasOneTasksCPUs {
		env["SLURM_CPUS_PER_TASK"] = strconv.Itoa(s.cpus)
		env.limitThreads(s.cpus, node)
	}
	maps.Copy(env, parseEnviron(SplitExport(list)))
	if caller.has("SLURM_STEP_GPUS") {
		env["CUDA_VISIBLE_DEVICES"] = caller["CUDA_VISIBLE_DEVICES"] // other steps may hold the GPUs that --export names
	}
	env[stepMark(id)] = "1"
	env.set("SLURM_STEP_ID SLURM_STEPID", strconv.Itoa(id))
	s.describeLayout(env)
	return env
}

// run starts the step's tasks, and stays until they have ended.
func (s *step) run(l *launch, env environ) error {
	readsTerminal := s.tasks == 1 && isTerminal(os.Stdin) && s.streams(env).input == ""
	switch {
	case readsTerminal && s.nodeID < 0 && s.given.has("pty"):
		return s.runInRemoteTerminal(l)
	case !readsTerminal || s.nodeID < 0:
		return s.runTasks(l, env)
	}
	env = s.rankEnviron(0, env)
	files, err := s.streams(env).open(env)
	if err != nil {
		return err
	}
	if err := s.enter(env); err != nil {
		return err
	}
	return s.runInTerminal(env, files)
}

// enter changes to the step's directory, and finds its program.
func (s *step) enter(env environ) error {
	if dir := s.given["chdir"]; dir != "" {
		if err := os.Chdir(dir); err != nil {
			return err
		}
		env["PWD"], _ = os.Getwd()
	}
	s.command[0] = orInDirectory(s.command[0], cmp.Or(env["PATH"], s.callersPath))
	if !env.has("PATH") {
		s.command[0] = shell.FindProgram(s.command[0], s.callersPath)
	}
	return nil
}

func isTerminal(file *os.File) bool {
	_, err := unix.IoctlGetTermios(int(file.Fd()), unix.TCGETS)
	return err == nil
}

// copyLabelled puts a label before each line.
func copyLabelled(w io.Writer, r io.Reader, label string) error {
	lines, out := bufio.NewReader(r), []byte(label)
	for {
		part, err := lines.ReadSlice('\n')
		if len(part) > 0 {
			out = append(out, part...)
			if _, err := w.Write(out); err != nil {
				return err
			}
		}
		switch {
		case err == nil:
			out = append(out[:0], label...)
		case errors.Is(err, bufio.ErrBufferFull):
			out = out[:0]
		case errors.Is(err, io.EOF):
			return nil
		default:
			return err
		}
	}
}
