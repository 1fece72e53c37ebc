package worker_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/scheduler"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/framework/worker/protocol"
	"holdfast/node/internal/framework/worker/workertest"
)

// This file has the world of the model of attempts, and its checks. The state, the scheduler, the
// leader's duties, dispatch and the workers are real. The log, the network and the sandboxes are not.

// violation is a property that a run has broken.
type violation string

const (
	startedTwice violation = "a command started again, and no loss, retry or preemption was reported"
	neverRan     violation = "work did not succeed, although a node can run it"
	ignoredOrder violation = "a command started against its job's hold or limits"
	falseLoss    violation = "an attempt counts as lost, although nothing interrupted it"
	falseVictim  violation = "a task was preempted that is not preemptible"
	overcommit   violation = "a node has more reserved than it offers"
	halfResult   violation = "a task succeeded before its command had run to its end"
)

// orderDelay is how long a hold or an update may take to reach a worker: one that is cut off
// starts commands until its lease ends.
const orderDelay = simLease

// slowRun is how long the slow elements of a short array take.
const slowRun = 3 * time.Second

// machine is a node. The scheduler sees its CPUs, but not what it lacks.
type machine struct {
	cpus  uint32
	lacks []string // codes of reasons to wait
}

// program is what a task or workspace does.
type program struct {
	cpuMillis   uint32
	runs        time.Duration
	needs       string // a node that lacks it postpones the attempt
	failsOnce   bool
	resumes     bool
	preemptible bool
	gang        uint8 // its members, if it is a gang
	failsEvery  int   // every so many elements fail once
	slowEvery   int   // every so many elements run for slowRun
}

// command identifies what must run once. An array's element may get several tasks.
type command struct {
	name     string
	position int
	rank     uint8
}

// orders are the latest that a job has got.
type orders struct {
	at     time.Time
	held   bool
	memory uint64 // 0 if it has never changed
}

type world struct {
	*workertest.Cluster
	t        *testing.T
	level    uint32
	machines []machine
	jobs     []fsm.JobID
	tasks    []fsm.TaskID // outside jobs
	commands int

	mu          sync.Mutex
	programs    map[string]program // by the spec's name
	runs        map[protocol.Key]worker.Run
	scripts     map[protocol.Key]workertest.Script
	starts      map[command][]protocol.Key
	members     map[fsm.AttemptRef][]protocol.Key // that are ready to start
	order       []protocol.Key                    // of the starts
	wasEarly    map[protocol.Key]bool             // when its command started
	orders      map[fsm.JobID]orders
	outage      string // every node lacks it for now
	interrupted bool   // a node has been cut off or has crashed, or a drain has stopped commands
	found       map[violation]string
}

// runWorld plays a scenario at a feature level, and returns an example of each violation.
func runWorld(t *testing.T, level uint32, machines []machine, scenario func(*world)) map[violation]string {
	w := &world{
		level: level, machines: machines, programs: map[string]program{}, runs: map[protocol.Key]worker.Run{}, scripts: map[protocol.Key]workertest.Script{},
		starts: map[command][]protocol.Key{}, members: map[fsm.AttemptRef][]protocol.Key{}, orders: map[fsm.JobID]orders{}, found: map[violation]string{},
		wasEarly: map[protocol.Key]bool{},
	}
	cfg := workertest.Config{
		Nodes: len(machines), Script: w.script,
		Describe: func(i int, n *fsm.Node) {
			n.FeatureLevel = level
			n.CPUMillis = machines[i].cpus * 1000
			n.MemoryBytes = uint64(machines[i].cpus) << 30
		},
		Wrap: func(i int, n *workertest.Node) worker.Executor { return modelExecutor{n.Executor, w, n, machines[i]} },
		Scheduler: func(l workertest.Leader) workertest.Scheduler {
			return scheduler.NewLoop(scheduler.Config{State: l.State, Propose: l.Propose})
		},
	}
	simulate(t, cfg, func(t *testing.T, c *workertest.Cluster) {
		w.t, w.Cluster = t, c
		c.Await(time.Minute, "all nodes are up", func() bool {
			cluster, _ := w.state().Cluster()
			return cluster.FeatureLevel == level && !slices.ContainsFunc(w.state().Nodes(), func(n fsm.NodeView) bool { return !n.Up() })
		})
		scenario(w)
		w.checkStarts()
	})
	return w.found
}

func (w *world) state() *fsm.State { return w.Leader().State }

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) specOf(p program) fsm.Spec {
	w.mu.Lock()
	defer w.mu.Unlock()
	name := fmt.Sprintf("p%d", len(w.programs))
	w.programs[name] = p
	shape := fsm.Shape{CPUMillis: p.cpuMillis, MemoryBytes: 64 << 20, RetryLimit: 1, Preemptible: p.preemptible && w.level >= fsm.PreemptionLevel}
	shape.Gang.Size = p.gang
	return fsm.Spec{Name: name, Command: []string{"true"}, Resume: p.resumes, Shape: shape}
}

func (w *world) encode(spec fsm.Spec) []byte {
	encoded, err := fsm.Marshal(spec)
	if err != nil {
		w.t.Fatal(err)
	}
	return encoded
}

func (w *world) submitTask(p program) fsm.TaskID {
	spec := w.specOf(p)
	w.commands += spec.Shape.Gang.Members() - 1
	return w.submit(fsm.CmdSubmit, fsm.Submit{Tasks: []fsm.Submission{{Shape: spec.Shape, Spec: w.encode(spec)}}})
}

func (w *world) createWorkspace(p program) fsm.TaskID {
	p.preemptible = false
	spec := w.specOf(p)
	spec.Workspace, spec.Durable = spec.Name, true
	task := fsm.Submission{Shape: spec.Shape.Bursting(), Spec: w.encode(spec)}
	return w.submit(fsm.CmdStartWorkspace, fsm.StartWorkspace{Create: fsm.CreateWorkspace{Name: spec.Name, Owner: "test", Task: task}})
}

func (w *world) submit(kind fsm.CommandType, body any) fsm.TaskID {
	id := w.Do(w.Leader(), kind, body).First
	w.tasks = append(w.tasks, id)
	w.commands++
	return id
}

func (w *world) submitArray(p program, size int, batch uint32) fsm.JobID {
	spec := w.specOf(p)
	spec.Shape.BatchSize = batch
	step := fsm.StepPlan{Name: "a", Spec: w.encode(spec), Array: []fsm.IndexRange{{Count: size, Stride: 1}}}
	plan := fsm.JobPlan{Namespace: fsm.DefaultNamespace, Steps: []fsm.StepPlan{step}}
	id := fsm.JobID(w.Do(w.Leader(), fsm.CmdSubmitJob, fsm.SubmitJob{Plan: plan}).First)
	w.jobs = append(w.jobs, id)
	w.commands += size * spec.Shape.Gang.Members()
	return id
}

func (w *world) job(id fsm.JobID) fsm.Job {
	j, _ := fsm.Jobs.Get(w.state(), id.Key())
	return j
}

func (w *world) update(c fsm.UpdateJob) {
	w.locked(func() {
		o := w.orders[c.ID]
		o.at = time.Now()
		if c.Held != nil {
			o.held = *c.Held
		}
		if c.Limits.MemoryBytes != 0 {
			o.memory = c.Limits.MemoryBytes
		}
		w.orders[c.ID] = o
	})
	c.Steps = []int{0}
	err := w.Leader().Commit(w.t.Context(), fsm.CmdUpdateJob, c)
	if err != nil && !w.job(c.ID).State.Terminal() {
		w.t.Fatal(err)
	}
}

// modelExecutor postpones what its node cannot start, as the node's own executor does.
type modelExecutor struct {
	*workertest.Executor
	world   *world
	node    *workertest.Node
	machine machine
}

func (e modelExecutor) Start(ctx context.Context, run worker.Run, stdout, stderr io.Writer) (worker.Sandbox, error) {
	if n, _ := e.node.State.Node(e.node.ID); n.UsedCPUMillis > int64(n.CPUMillis) || n.UsedMemoryBytes > int64(n.MemoryBytes) {
		e.world.locked(func() { e.world.found[overcommit] = fmt.Sprintf("%+v", n) })
	}
	lacked := e.world.lacked(run, e.machine)
	if lacked == "" && run.Spec.Shape.Gang.Size > 0 {
		return e.startMember(ctx, run, stdout, stderr)
	}
	if lacked == "" {
		if v, found := e.node.State.Task(run.Key.Task); found && v.EarlyOn != "" {
			e.world.locked(func() { e.world.wasEarly[run.Key] = true })
		}
		e.world.begin(run)
		return e.Executor.Start(ctx, run, stdout, stderr)
	}
	postpone := fsm.PostponeAttempt{Task: run.Key.Task, Attempt: run.Key.Attempt, Message: "no " + lacked, Code: lacked}
	for {
		err := e.node.Commit(ctx, fsm.CmdPostponeAttempt, postpone)
		select {
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), err)
		case <-time.After(time.Second):
		}
	}
}

// lacked returns what a machine lacks for a command, or "".
func (w *world) lacked(run worker.Run, on machine) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.programs[run.Spec.Name]
	if p.needs != "" && (p.needs == w.outage || slices.Contains(on.lacks, p.needs)) {
		return p.needs
	}
	return ""
}

// begin records the start of a command.
func (w *world) begin(run worker.Run) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.programs[run.Spec.Name]
	c := command{name: run.Spec.Name, rank: run.Spec.Shape.Gang.Rank}
	if run.Spec.Element != nil {
		c.position = run.Spec.Element.Position
	}
	script := workertest.Script{Runs: p.runs, Exit: worker.Exit{Reason: fsm.EndExit}}
	if p.failsEvery > 0 && (c.position+1)%p.failsEvery == 0 && len(w.starts[c]) == 0 {
		script.Exit.Code = 1
	}
	if p.slowEvery > 0 && (c.position+1)%p.slowEvery == 0 {
		script.Runs = slowRun
	}
	if p.failsOnce && c.position%7 == 0 && c.rank == max(p.gang, 1)-1 && len(w.starts[c]) == 0 {
		script.Exit.Code = 1
	}
	w.scripts[run.Key] = script
	w.runs[run.Key] = run
	w.order = append(w.order, run.Key)
	w.starts[c] = append(w.starts[c], run.Key)

	o := w.orders[run.Spec.Shape.Step.Job]
	outdated := o.memory != 0 && o.memory != run.Spec.Shape.MemoryBytes
	waitedForMembers := p.gang > 0 // it may have been assigned long before
	if (o.held || outdated) && time.Since(o.at) > orderDelay && !waitedForMembers {
		w.found[ignoredOrder] = fmt.Sprintf("%v, %v after %+v", run.Key, time.Since(o.at), o)
	}
}

func (w *world) script(key protocol.Key) workertest.Script {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.scripts[key]
}

// expect records neverRan unless pending returns "" in time.
func (w *world) expect(limit time.Duration, pending func() string) {
	for end := time.Now().Add(limit); pending() != "" && time.Now().Before(end); {
		time.Sleep(time.Second)
	}
	if what := pending(); what != "" {
		w.locked(func() { w.found[neverRan] = what })
	}
}

func (w *world) pendingTask(id fsm.TaskID) string {
	v, _ := w.state().Task(id)
	if v.State == fsm.Succeeded {
		return ""
	}
	return fmt.Sprintf("%s is %s after attempt %d on %s: %s", id, v.State, v.Attempt, v.Node, v.Postponed())
}

// pendingWork describes something that has not succeeded.
func (w *world) pendingWork() (what string) {
	for _, id := range w.tasks {
		if what := w.pendingTask(id); what != "" {
			return what
		}
	}
	for _, id := range w.jobs {
		if j := w.job(id); j.State != fsm.Succeeded {
			return fmt.Sprintf("%s is %s: %+v", id, j.State, j.Steps[0])
		}
	}
	w.locked(func() {
		if len(w.starts) != w.commands {
			what = fmt.Sprintf("all has succeeded, but %d of %d commands have started", len(w.starts), w.commands)
		}
	})
	return what
}

// checkStarts compares what has started with what the state tells a user.
func (w *world) checkStarts() {
	state := w.state()
	w.mu.Lock()
	defer w.mu.Unlock()
	for c, starts := range w.starts {
		v, _ := state.Task(w.firstTask(starts[len(starts)-1]))
		replaced := w.firstTask(starts[0]) != v.ID
		unseen := 0 // an early task may have begun on a node that was lost
		for _, key := range starts[:len(starts)-1] {
			if w.interrupted && w.wasEarly[key] {
				unseen++
			}
		}
		if replaced || len(starts) > int(1+v.Lost+v.Failures)+int(v.Preemptions.Count)+unseen {
			w.found[startedTwice] = fmt.Sprintf("%v started %d times, first as %v; %s has %d losses and %d failures", c, len(starts), starts[0], v.ID, v.Lost, v.Failures)
		}
		p := w.programs[c.name]
		if v.Preemptions.Count > 0 && !p.preemptible {
			w.found[falseVictim] = v.ID.String()
		}
		if v.State == fsm.Succeeded && v.Result.WallTime < p.runs {
			w.found[halfResult] = v.ID.String()
		}
		if v.Lost > 0 && !w.interrupted {
			w.found[falseLoss] = v.ID.String()
		}
	}
}
