package stepd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"holdfast/internal/shell"
)

// order is what srun asks of a node's tasks.
type order struct {
	Signal   syscall.Signal // for all of them; if 0, the order is a PMI response
	FromSrun bool           // srun has not got the signal itself
	Rank     int
	Response string
	Resize   *terminalSize // instead of those
}

// report is what srun hears of a node's tasks.
type report struct {
	Kind        reportKind
	Rank        int
	Request     string
	Status      syscall.WaitStatus
	OutOfMemory bool
}

type reportKind int

const (
	tasksStarted reportKind = iota
	pmiRequest
	taskEnded
)

// stepNode runs the tasks of one share. localTasks does that on this node, and remoteTasks has localTasks do it on another.
type stepNode interface {
	obey(order)
	// follow passes on reports, and returns once the tasks have ended and their output has been copied.
	follow(func(report)) error
}

// pmiResponses leads to a task's PMI_FD.
type pmiResponses struct {
	node stepNode
	rank int
}

func (p pmiResponses) Write(b []byte) (int, error) {
	p.node.obey(order{Rank: p.rank, Response: string(b)})
	return len(b), nil
}

// taskGroup is a running step, with all of its nodes. One goroutine owns it, and the others send it functions.
type taskGroup struct {
	*step
	env    environ
	events chan func()
	pmi    *pmiServer
	nodes  []stepNode // by share

	starting, following int   // how many nodes have not yet started their tasks, and have not yet finished
	running             int   // tasks
	code                int   // the highest so far
	err                 error // the first of any node
	failure             error // why srun has stopped the tasks
}

// runTasks exits with the highest code of the tasks.
func (s *step) runTasks(l *launch, env environ) error {
	g := &taskGroup{step: s, env: env, events: make(chan func()), pmi: newPMIServer(s.tasks, s.processMapping())}
	g.starting, g.following, g.running = len(s.shares), len(s.shares), s.tasks
	streams := newTaskStreams(s)
	local := newLocalTasks(s, streams)
	for nodeID, share := range s.shares {
		var node stepNode = local
		var err error
		if nodeID == s.nodeID {
			err = streams.open(s, env)
		} else {
			node, err = newRemoteTasks(s, l, share, env, streams)
		}
		if err != nil {
			return err
		}
		g.nodes = append(g.nodes, node)
		for _, rank := range share.ranks {
			g.pmi.tasks[rank] = pmiResponses{node, rank}
		}
	}
	signals := shell.RelayedSignals()
	if s.nodeID >= 0 {
		if err := local.start(env); err != nil {
			return err
		}
	}
	streams.started()
	for nodeID := range g.nodes {
		go g.follow(nodeID)
	}
	for g.following > 0 {
		select {
		case event := <-g.events:
			event()
		case received := <-signals:
			l.terminated = l.terminated || received == syscall.SIGTERM
			g.orderAll(order{Signal: received.(syscall.Signal)})
		}
	}
	if _, refused := errors.AsType[refusal](g.err); g.code != 0 && !refused {
		return exitCode(g.code)
	}
	return cmp.Or(g.err, g.failure)
}

// follow has a goroutine for each node.
func (g *taskGroup) follow(nodeID int) {
	share := g.shares[nodeID]
	name, unreported := g.nodeNames[share.Node], len(share.ranks)
	err := g.nodes[nodeID].follow(func(r report) {
		g.events <- func() {
			if r.Kind == taskEnded {
				unreported--
			}
			g.take(name, r)
		}
	})
	g.events <- func() {
		g.following--
		g.err = cmp.Or(g.err, err)
		if unreported > 0 {
			g.loseTasks(name, unreported, err)
		}
	}
}

func (g *taskGroup) take(node string, r report) {
	switch r.Kind {
	case tasksStarted:
		g.starting--
		if g.starting == 0 {
			announceLaunch()
		}
	case pmiRequest:
		g.stopFor(g.pmi.serve(r.Rank, r.Request))
	case taskEnded:
		g.status, g.outOfMemory = max(g.status, statusOf(r.Status)), g.outOfMemory || r.OutOfMemory
		g.taskEnded(node, r.Rank, shell.ExitCode(r.Status))
	}
}

// loseTasks follows the end of a node that could not start its tasks, or was killed itself.
func (g *taskGroup) loseTasks(node string, count int, err error) {
	code, _ := errors.AsType[exitCode](err)
	g.running, g.code = g.running-count, max(g.code, int(code), 1)
	g.status = max(g.status, g.code<<8)
	fmt.Fprintf(os.Stderr, "srun: error: %s: %d task(s) did not start, or were lost\n", node, count)
	g.stopFor(fmt.Errorf("it has lost %s", node))
}

func (g *taskGroup) taskEnded(node string, rank, code int) {
	g.running--
	g.code = max(g.code, code)
	if code != 0 {
		fmt.Fprintf(os.Stderr, "srun: error: %s: task %d: Exited with exit code %d\n", node, rank, code)
	}
	if code != 0 && g.killsOnBadExit() {
		g.stopFor(fmt.Errorf("task %d has failed, with --kill-on-bad-exit", rank))
	}
	g.stopFor(g.pmi.leave(rank))
	if seconds := number(cmp.Or(g.given["wait"], g.env["SLURM_WAIT"])); seconds > 0 {
		g.after(time.Duration(seconds)*time.Second, func() { g.stopFor(fmt.Errorf("task %d ended %d seconds ago, with --wait", rank, seconds)) })
	}
}

func (g *taskGroup) killsOnBadExit() bool {
	if value, given := g.given["kill-on-bad-exit"]; given {
		return value != "0"
	}
	return number(g.env["SLURM_KILL_BAD_EXIT"]) != 0
}

// stopFor ends the remaining tasks, unless err is nil.
func (g *taskGroup) stopFor(err error) {
	if err == nil || g.failure != nil || g.running == 0 {
		return
	}
	fmt.Fprintln(os.Stderr, "srun: error: stopping the step:", err)
	g.failure = exitCode(1)
	g.orderAll(order{Signal: syscall.SIGTERM, FromSrun: true})
	g.after(g.grace, func() { g.orderAll(order{Signal: syscall.SIGKILL, FromSrun: true}) })
}

func (g *taskGroup) after(delay time.Duration, event func()) {
	time.AfterFunc(delay, func() { g.events <- event })
}

func (g *taskGroup) orderAll(o order) {
	for _, node := range g.nodes {
		node.obey(o)
	}
}
