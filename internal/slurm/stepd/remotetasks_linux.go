package stepd

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"holdfast/internal/gang"
	"holdfast/internal/gang/remote"
	"holdfast/internal/shell"
)

// srun always runs on the job's first node. On each other node of a step, it starts one process, which runs localTasks.
// That process reads a remoteLaunch and then orders from its control input, and writes reports to its control output.

// remoteLaunch adds to a launch what the tasks on srun's own node inherit.
type remoteLaunch struct {
	Launch   *launch
	Node     environ // see readNodeEnviron
	Dir      string
	Umask    int
	Limits   []uint64            // the soft ones, by resource
	Programs map[string][]string // that have stubs
	Terminal *terminalSettings   // for --pty
}

// limitCount is the number of Linux's resource limits.
const limitCount = 16

func newRemoteLaunch(l *launch) (*remoteLaunch, error) {
	dir, err := os.Getwd()
	node, nodeErr := readNodeEnviron()
	r := &remoteLaunch{Launch: l, Node: node, Dir: dir, Umask: currentUmask()}
	_, r.Programs = withoutStubs(l.Caller["PATH"])
	InheritedLimits()
	for resource := range limitCount {
		var limit syscall.Rlimit
		_ = syscall.Getrlimit(resource, &limit) // each exists
		r.Limits = append(r.Limits, limit.Cur)
	}
	return r, cmp.Or(err, nodeErr)
}

// currentUmask must not run beside anything that creates a file.
func currentUmask() int {
	mask := syscall.Umask(0)
	syscall.Umask(mask)
	return mask
}

// adopt makes this process like srun.
func (r *remoteLaunch) adopt(node string) error {
	syscall.Umask(r.Umask)
	for resource, soft := range r.Limits {
		var limit syscall.Rlimit
		if syscall.Getrlimit(resource, &limit) == nil {
			limit.Cur = min(soft, limit.Max)
			_ = syscall.Setrlimit(resource, &limit) // any value up to the hard limit is allowed
		}
	}
	caller := r.Launch.Caller
	own, err := readNodeEnviron()
	if err != nil {
		return refusal{err}
	}
	caller.move(r.Node, own)
	if caller.has("PATH") { // this node may lack other programs than the first
		search, _ := withoutStubs(caller["PATH"])
		if _, err := writeStubs(r.Programs, search); err != nil {
			return refusal{err}
		}
		caller["PATH"] = withStubs(search)
	}
	return caller.enterOrTmp(r.Dir, node)
}

// remoteTasks are those of a step on another node.
type remoteTasks struct {
	job     gang.Member
	node    int
	launch  *remoteLaunch
	streams remote.Streams
	output  *taskStreams // copies it to srun's files

	// Orders wait in a pipe, so that a node that is cut off holds up no other.
	orders, pendingOrders *os.File
	inputEnd              *os.File
}

// newRemoteTasks opens the files that srun has on the tasks' behalf. Their input becomes one of the step's streams.
func newRemoteTasks(s *step, l *launch, share *share, env environ, step *taskStreams) (*remoteTasks, error) {
	t, err := newRemoteNode(s, l, share)
	if err != nil {
		return nil, err
	}
	patterns := s.streamsOf(-1, env)
	for _, pattern := range []*string{&patterns.input, &patterns.output, &patterns.errors} {
		if staysOnNode(*pattern) {
			*pattern = ""
		}
	}
	files, err := patterns.open(env)
	if err != nil {
		return nil, err
	}
	readsInput := slices.ContainsFunc(share.ranks, func(rank int) bool { return !staysOnNode(s.streamsOf(rank, env).input) })
	if readsInput && patterns.input == "" {
		if files[0], err = step.addRemoteInput(); err != nil {
			return nil, err
		}
	}
	if readsInput {
		t.streams.Stdin, t.inputEnd = files[0], files[0]
	}
	stdout, stdoutErr := t.output.addOutput(files[1], "")
	stderr, stderrErr := t.output.addOutput(files[2], "")
	t.streams.Stdout, t.streams.Stderr = stdout, stderr
	return t, cmp.Or(stdoutErr, stderrErr)
}

// newRemoteNode leaves the streams to its caller.
func newRemoteNode(s *step, l *launch, share *share) (*remoteTasks, error) {
	launch, launchErr := newRemoteLaunch(l)
	pending, orders, err := os.Pipe()
	t := &remoteTasks{job: s.job, node: share.Node, launch: launch, output: newTaskStreams(s), orders: orders, pendingOrders: pending}
	return t, cmp.Or(launchErr, err)
}

func (t *remoteTasks) obey(o order) {
	_ = remote.Encode(t.orders, &o) // it fails only once the tasks have ended
}

func (t *remoteTasks) follow(pass func(report)) error {
	status, err := t.run(pass)
	t.pendingOrders.Close()
	t.inputEnd.Close() // it may be nil
	t.output.started()
	outputErr := t.output.await(0)
	switch {
	case err != nil:
		return refuse("the tasks on member %d: %w", t.node, err)
	case status != 0: // it has said why
		return exitCode(shell.ExitCode(status))
	}
	return outputErr
}

func (t *remoteTasks) run(pass func(report)) (syscall.WaitStatus, error) {
	launch := new(bytes.Buffer)
	if err := remote.Encode(launch, t.launch); err != nil {
		return 0, err
	}
	conn, err := t.job.Dial(t.node)
	if err != nil {
		return 0, err
	}
	reports, reportsEnd := io.Pipe()
	passed := make(chan struct{})
	go func() {
		defer close(passed)
		defer reports.Close()
		decodeEach(remote.NewDecoder(reports), pass)
	}()
	t.streams.ControlInput, t.streams.ControlOutput = io.MultiReader(launch, t.pendingOrders), reportsEnd
	// Like srun, the process must lack the variables by which a job's processes are found.
	request := remote.Request{Command: []string{Program, "tasks"}, Environ: append(os.Environ(), gang.RankVariable+"="+strconv.Itoa(t.node)), Control: true}
	status, err := remote.Start(conn, request, t.streams).Wait()
	reportsEnd.Close()
	<-passed
	return status, err
}

// decodeEach returns at the end of the stream.
func decodeEach[T any](decoder remote.Decoder, take func(T)) {
	for {
		var value T
		if err := decoder.Decode(&value); err != nil {
			return
		}
		take(value)
	}
}

// runRemoteTasks is the other end of remoteTasks.
func runRemoteTasks() error {
	shell.RelayedSignals() // the tasks get theirs from srun
	syscall.CloseOnExec(remote.ControlInput)
	syscall.CloseOnExec(remote.ControlOutput)
	orders, reports := remote.NewDecoder(os.NewFile(remote.ControlInput, "orders")), os.NewFile(remote.ControlOutput, "reports")
	var r remoteLaunch
	err := orders.Decode(&r)
	job, jobErr := readDefaults()
	if err := cmp.Or(err, jobErr); err != nil {
		return refusal{err}
	}
	if err := tell("tasks", fmt.Sprint(os.Getpid(), r.Launch.Step)); err != nil {
		return err
	}
	if err := r.adopt(job["SLURMD_NODENAME"]); err != nil {
		return err
	}
	s, env, err := r.Launch.read(job)
	if err != nil {
		return err
	}
	killsBefore := memoryKills()
	node, err := s.startForSrun(env, r.Terminal)
	if err != nil {
		return err
	}
	go decodeEach(orders, node.obey)
	return node.follow(func(r report) {
		r.OutOfMemory = r.Kind == taskEnded && wasKilled(statusOf(r.Status)) && memoryKills() > killsBefore
		_ = remote.Encode(reports, &r) // without srun, this process is killed
	})
}

// startForSrun starts this node's tasks. The terminal may be nil.
func (s *step) startForSrun(env environ, terminal *terminalSettings) (stepNode, error) {
	if terminal != nil {
		return s.startInNewTerminal(env, terminal)
	}
	streams := newTaskStreams(s)
	if err := streams.open(s, env); err != nil {
		return nil, err
	}
	defer streams.started()
	tasks := newLocalTasks(s, streams)
	return tasks, tasks.start(env)
}

// runSrunOnFirst is srun on any other node.
func runSrunOnFirst(m gang.Member, l *launch) error {
	dir, err := os.Getwd()
	own, ownErr := readNodeEnviron()
	first, firstErr := m.Ask(0, askEnviron)
	if err := cmp.Or(err, ownErr, firstErr); err != nil {
		return refusal{err}
	}
	l.Caller.move(own, parseEnviron(strings.Split(first, "\x00")))
	l.Caller["SLURM_UMASK"] = strconv.FormatInt(int64(currentUmask()), 8)
	code, err := m.Run(0, remote.Request{Command: append([]string{Srun}, l.Words...), Environ: l.Caller.list(), Dir: dir}, os.Stdin)
	if err != nil {
		return refuse("run srun in %s on the job's first node: %w", dir, err)
	}
	return exitCode(code)
}
