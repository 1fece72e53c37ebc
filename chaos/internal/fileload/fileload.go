// Package fileload moves inputs, outputs and workspace saves through a lab's worker-only nodes,
// for scenarios and benchmarks. It needs no cooperation from the nodes, so it also judges
// released versions: the switch counts the bytes, and commands count their own runs.
//
// Call Prepare, Run, Verify and Close in that order. Run's goroutines end before it returns.
package fileload

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/chaos/fault"
	"holdfast/chaos/scenario"
	"holdfast/client"
	"holdfast/internal/poll"
)

// Namespace keeps this work out of a run's recorded history.
const Namespace = "chaos-files"

const mib = 1 << 20

// retries is the pace at which a call that failed, as during an election, is repeated.
var retries = poll.Pace{Min: 100 * time.Millisecond, Max: time.Second}

// Load is one round of work.
type Load struct {
	Client *client.Client // an admin's, in Namespace

	lab    *fault.Lab
	files  scenario.Files
	ledger *ledger
	tasks  []*task
	saves  []*save
}

// Result is what Run saw.
type Result struct {
	Took       time.Duration
	Sent       fault.Traffic
	Unfinished []string // the tasks and saves that did not succeed, and why
	Lost       int      // attempts after a task's first
	Repeated   int      // runs of a command after its first
}

// Prepare uploads the inputs and starts the workspaces. It lifts the cluster's rate limits.
func Prepare(ctx context.Context, lab *fault.Lab, files scenario.Files) (*Load, error) {
	addrs, token, pin := lab.Access()
	cl, err := client.New(client.Config{Addrs: addrs, Token: token, CAPin: pin, Namespace: Namespace, NoProxy: true})
	if err != nil {
		return nil, err
	}
	ledger, err := newLedger()
	if err != nil {
		cl.Close()
		return nil, err
	}
	l := &Load{Client: cl, lab: lab, files: files, ledger: ledger}
	if err := l.prepare(ctx); err != nil {
		l.Close()
		return nil, fmt.Errorf("prepare the files: %w", err)
	}
	return l, nil
}

func (l *Load) prepare(ctx context.Context) error {
	if _, err := l.Client.CreateNamespace(ctx, client.NamespaceRequest{Name: Namespace}); err != nil {
		return err
	}
	for _, class := range []string{"general", "files"} {
		if _, err := l.Client.SetSetting(ctx, "rate_limit."+class, 0); err != nil {
			return err
		}
	}
	if err := l.prepareTasks(ctx); err != nil {
		return err
	}
	if err := l.prepareSaves(ctx); err != nil {
		return err
	}
	return cluster.Until(ctx, "the cluster to be ready for the files", l.ready)
}

// ready is nil once the workers take tasks, and the inputs' replication can no longer count as Run's traffic.
func (l *Load) ready(ctx context.Context) error {
	for _, w := range l.lab.Workers() {
		n, err := l.Client.Node(ctx, w.ID)
		if err != nil {
			return err
		}
		if n.State != "ready" {
			return fmt.Errorf("%s is %s", w.Name, n.State)
		}
	}
	if l.lab.HasBucket() {
		return nil
	}
	inputs := l.files.Tasks
	if l.files.SharedInput {
		inputs = min(1, inputs)
	}
	want := int64(inputs*l.files.InputMiB) * mib
	voters := l.lab.Look(ctx).Voters
	if len(voters) == 0 {
		return errors.New("there is no leader")
	}
	for _, n := range voters {
		if has := sizeOfTree(filepath.Join(n.Dir, "blobs")); has < want {
			return fmt.Errorf("%s has %d of the inputs' %d bytes", n.Name, has, want)
		}
	}
	return nil
}

// sizeOfTree leaves out what vanishes meanwhile.
func sizeOfTree(dir string) (size int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			size += info.Size()
		}
		return nil
	})
	return size
}

// OnWorker places the i-th piece of work, going round the workers.
func (l *Load) OnWorker(i int) []client.Constraint {
	workers := l.lab.Workers()
	return []client.Constraint{{Key: fault.WorkerLabel, Op: "in", Values: []string{workers[i%len(workers)].Name}}}
}

// Content returns the bytes that all workers together must fetch and store.
func Content(f scenario.Files, workers int) (fetched, stored int64) {
	fetches := f.Tasks
	if f.SharedInput {
		fetches = min(fetches, workers)
	}
	return int64(fetches*f.InputMiB) * mib, int64(f.Tasks*f.OutputMiB+f.Workspaces*f.SaveMiB) * mib
}

// Needed is the least traffic that does the work, and gives every server a copy of what is stored.
func (l *Load) Needed() fault.Traffic {
	fetched, stored := Content(l.files, len(l.lab.Workers()))
	return fault.Traffic{All: fetched + stored*int64(len(l.lab.Nodes())), Workers: fetched + stored}
}

// Run starts all the work at once, and returns when it is over or ctx ends.
func (l *Load) Run(ctx context.Context) Result {
	begun, before := time.Now(), l.lab.Sent()
	var wg sync.WaitGroup
	for _, s := range l.saves {
		wg.Go(func() { s.err = l.changeAndSave(ctx, s) })
	}
	err := l.runTasks(ctx)
	wg.Wait()
	after := l.lab.Sent()
	res := Result{Took: time.Since(begun), Sent: fault.Traffic{All: after.All - before.All, Workers: after.Workers - before.Workers}}
	if err != nil {
		res.Unfinished = append(res.Unfinished, err.Error())
	}
	l.judgeTasks(ctx, &res)
	for _, s := range l.saves {
		if s.err != nil {
			res.Unfinished = append(res.Unfinished, fmt.Sprintf("workspace %s: %v", s.workspace, s.err))
		}
	}
	return res
}

// Verify reads back what was reported as stored. It returns how many tasks and saves are
// intact, and what is wrong with the others. Unfinished work is neither.
func (l *Load) Verify(ctx context.Context) (intact int, wrong []string) {
	count := func(what string, err error) {
		if err != nil {
			wrong = append(wrong, fmt.Sprintf("%s: %v", what, err))
			return
		}
		intact++
	}
	for _, t := range l.tasks {
		if t.result != nil {
			count("task "+t.id, l.verifyTask(ctx, t))
		}
	}
	for _, s := range l.saves {
		if s.blob != nil {
			count("the save of "+s.workspace, l.verifyStored(ctx, *s.blob, l.files.SaveMiB, s.printed))
		}
	}
	return intact, wrong
}

// Close ends the connections and removes the ledger.
func (l *Load) Close() {
	l.Client.Close()
	l.ledger.remove()
}
