package stepd

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// localTasks are those of a step on this node. Each is in a process group of its own.
type localTasks struct {
	*step
	streams *taskStreams
	reports chan report
	sockets map[int]*os.File // srun's ends of PMI_FD, by rank; fixed after start

	mu         sync.Mutex
	groups     map[int]int // of the running tasks by rank, for signalAll
	terminated bool
}

func newLocalTasks(s *step, streams *taskStreams) *localTasks {
	return &localTasks{step: s, streams: streams, reports: make(chan report), sockets: map[int]*os.File{}, groups: map[int]int{}}
}

// start needs the streams to be open.
func (t *localTasks) start(env environ) error {
	if err := t.enter(env); err != nil {
		return err
	}
	for localID, rank := range t.local().ranks {
		if err := t.startRank(rank, t.rankEnviron(localID, env), t.streams.files[localID]); err != nil {
			t.obey(order{Signal: syscall.SIGKILL})
			return refuse("start task %d: %w", rank, err)
		}
	}
	return nil
}

func (t *localTasks) startRank(rank int, env environ, files [3]*os.File) error {
	if !t.servesPMI() {
		return t.launch(rank, env, files)
	}
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	_ = syscall.SetNonblock(pair[0], true) // it only saves a thread
	ours := os.NewFile(uintptr(pair[0]), "PMI")
	defer syscall.Close(pair[1])
	inherited, err := unix.FcntlInt(uintptr(pair[1]), unix.F_DUPFD, leastPMIDescriptor) // only by this task, since they start in turn
	if err != nil {
		return err
	}
	defer syscall.Close(inherited)
	env["PMI_FD"] = fmt.Sprint(inherited)
	env.keepRankInContainers()
	t.sockets[rank] = ours
	go func() {
		for requests := bufio.NewScanner(ours); requests.Scan(); {
			t.reports <- report{Kind: pmiRequest, Rank: rank, Request: requests.Text()}
		}
	}()
	return t.launch(rank, env, files)
}

func (t *localTasks) launch(rank int, env environ, files [3]*os.File) error {
	pid, err := startTask(t.command, env, files, true)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.groups[rank] = -pid
	announceTask(pid)
	go func() {
		status := awaitEnd(pid)
		t.mu.Lock()
		delete(t.groups, rank)
		t.mu.Unlock()
		_ = tell("relayed", pid)
		t.reports <- report{Kind: taskEnded, Rank: rank, Status: status}
	}()
	return nil
}

func (t *localTasks) obey(o order) {
	if o.Signal == 0 {
		_, _ = io.WriteString(t.sockets[o.Rank], o.Response) // it fails only if the task has ended
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.terminated = t.terminated || o.Signal == syscall.SIGTERM && !o.FromSrun
	for _, group := range t.groups {
		signalAll([]int{group}, o.Signal)
	}
}

func (t *localTasks) follow(pass func(report)) error {
	pass(report{Kind: tasksStarted})
	for running := len(t.local().ranks); running > 0; {
		r := <-t.reports
		if r.Kind == taskEnded {
			running--
		}
		pass(r)
	}
	// What the tasks have left may hold their output open. After SIGTERM, it has the grace to end.
	timeout := leftoverPause
	t.mu.Lock()
	if t.terminated {
		timeout = t.grace
	}
	t.mu.Unlock()
	return t.streams.await(timeout)
}
