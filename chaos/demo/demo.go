package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// Options say how to run the demo.
type Options struct {
	Binary   string    // path of holdfast
	Source   string    // directory of packages; by default Go's standard library, or else generated ones
	Out      io.Writer // progress and verdict
	Terminal bool      // Out is a terminal: draw a bar
	Log      io.Writer // every node's log; nil for none
}

// Verdict is what the demo found.
type Verdict struct {
	Tasks    int           `json:"tasks"`
	Correct  int           `json:"correct"`
	Lost     int           `json:"lost"`      // acknowledged, but not there or not ended at the end
	Twice    int           `json:"twice"`     // took effect more than once: submitted or ended twice
	KilledAt int           `json:"killed_at"` // tasks that had ended when the leader was killed
	Paused   time.Duration `json:"paused_ns"`
	Wrong    []string      `json:"wrong,omitempty"` // what differed, for people
}

// Err is nil if everything holds.
func (v *Verdict) Err() error {
	if v.Correct == v.Tasks && v.Lost == 0 && v.Twice == 0 && v.Tasks > 0 {
		return nil
	}
	return fmt.Errorf("the demo failed: %d of %d tasks correct, %d lost, %d took effect twice", v.Correct, v.Tasks, v.Lost, v.Twice)
}

// String is the verdict's one line.
func (v *Verdict) String() string {
	return fmt.Sprintf("%d tasks, %d correct, %d lost, %d took effect twice; leader killed at task %d, writes paused for %d ms",
		v.Tasks, v.Correct, v.Lost, v.Twice, v.KilledAt, v.Paused.Milliseconds())
}

// Run starts the cluster, runs every task, kills the leader meanwhile, checks
// every result and removes everything. The verdict is valid if the error is
// nil; ask its Err.
func Run(ctx context.Context, opt Options) (verdict *Verdict, err error) {
	work, err := os.MkdirTemp("", "holdfast-demo-")
	if err != nil {
		return nil, fmt.Errorf("make a directory for the demo: %w", err)
	}
	var c *cluster.Cluster
	defer func() {
		err = errors.Join(err, os.RemoveAll(work), leftovers(work, groupsOf(c)))
	}()
	if opt.Source == "" {
		if opt.Source, err = defaultSource(work); err != nil {
			return nil, err
		}
	}
	dirs, err := packages(opt.Source)
	if err != nil {
		return nil, err
	}

	p := newProgress(opt.Out, opt.Terminal, len(dirs)+1)
	p.say("starting three nodes in %s", work)
	c, err = cluster.Start(ctx, cluster.Options{Binary: opt.Binary, Nodes: 3, Dir: filepath.Join(work, "cluster"), Log: opt.Log})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stop(c)) }()

	r := &run{opt: opt, c: c, p: p, dirs: dirs}
	if err := r.all(ctx); err != nil {
		p.end()
		if ctx.Err() != nil { // that is no failure of the nodes
			return nil, fmt.Errorf("the demo was interrupted, and is taken down: %w", context.Cause(ctx))
		}
		return nil, fmt.Errorf("%w\nlast lines of the nodes' logs:%s", err, logs(c))
	}
	p.end()
	return r.verdict, nil
}

// run is one demo under way.
type run struct {
	opt  Options
	c    *cluster.Cluster
	p    *progress
	dirs []string

	killedAt int
	paused   time.Duration // from the kill until a write was acknowledged
	verdict  *Verdict
}

// killAt says when the leader dies: once 1/5 of the tasks have ended.
const killAt = 5

func (r *run) all(ctx context.Context) error {
	clients, err := r.clients()
	if err != nil {
		return err
	}
	for _, c := range clients {
		defer c.Close()
	}
	watch, stopWatch := context.WithCancel(ctx)
	var watching sync.WaitGroup
	counts := make(chan int, 1) // tasks that have ended, newest only
	watching.Go(func() { r.watch(watch, clients, counts) })
	defer watching.Wait()
	defer stopWatch()

	spec, err := r.upload(ctx, clients[0])
	if err != nil {
		return err
	}
	once := client.IdempotencyKey("demo")
	job, err := clients[0].SubmitJob(ctx, spec, once)
	if err != nil {
		return err
	}
	r.p.say("submitted job %s: %d tasks that count, and one that sums", job.ID, len(r.dirs))
	if err := await(ctx, counts, len(r.dirs)/killAt); err != nil {
		return err
	}
	leader, err := r.c.Leader(ctx)
	if err != nil {
		return err
	}
	survivor := clients[(slices.Index(r.c.Nodes, leader)+1)%len(clients)]
	if err := r.kill(ctx, leader, survivor); err != nil {
		return err
	}
	// A client that lost the response would send the job again. It must run once.
	if _, err := survivor.SubmitJob(ctx, spec, once); err != nil {
		return err
	}
	if _, err := survivor.WaitJob(ctx, job.ID, nil); err != nil {
		return err
	}
	r.p.say("reading every result while %s is still down", name(leader))
	if r.verdict, err = r.check(ctx, survivor, job.ID, spec); err != nil {
		return err
	}
	r.p.say("starting %s again", name(leader))
	if err := r.c.StartNode(leader); err != nil {
		return err
	}
	return r.c.WaitReady(ctx, leader)
}

// clients makes one client per node, each with the others to fall back on.
func (r *run) clients() ([]*client.Client, error) {
	var out []*client.Client
	for i := range r.c.Nodes {
		order := slices.Concat(r.c.Nodes[i:], r.c.Nodes[:i])
		c, err := r.c.Client(order...)
		if err != nil {
			return nil, err
		}
		out = append(out, c)
	}
	return out, nil
}

// kill kills the leader and measures how long a write through another node waits.
func (r *run) kill(ctx context.Context, leader *cluster.Node, survivor *client.Client) error {
	r.p.say("kill -9 of %s, which leads", name(leader))
	r.killedAt = r.p.done()
	killed := time.Now()
	if err := leader.Kill(); err != nil {
		return err
	}
	if _, err := survivor.CreateNamespace(ctx, client.NamespaceRequest{Name: "after-failover"}); err != nil {
		return err
	}
	r.paused = time.Since(killed)
	next, err := r.c.Leader(ctx)
	if err == nil {
		r.p.say("%s leads now", name(next))
	}
	return err
}

func name(n *cluster.Node) string { return filepath.Base(n.Dir) }

// watch keeps the progress and counts up to date.
func (r *run) watch(ctx context.Context, clients []*client.Client, counts chan int) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for i := 0; ; i++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		one, cancel := context.WithTimeout(ctx, time.Second)
		s, err := clients[i%len(clients)].Cluster(one, client.Stale(2*time.Second))
		cancel()
		if err != nil {
			continue // the next node knows
		}
		leader := ""
		for _, n := range r.c.Nodes {
			if n.ID == s.Leader {
				leader = name(n)
			}
		}
		r.p.update(s.Queued, s.Running, s.Finished, leader)
		select {
		case <-counts:
		default:
		}
		counts <- s.Finished
	}
}

// await returns once so many tasks have ended.
func await(ctx context.Context, counts <-chan int, want int) error {
	for {
		select {
		case n := <-counts:
			if n >= want {
				return nil
			}
		case <-ctx.Done():
			return fmt.Errorf("wait for %d tasks to end: %w", want, ctx.Err())
		}
	}
}

func logs(c *cluster.Cluster) string {
	out := ""
	for _, n := range c.Nodes {
		out += fmt.Sprintf("\n--- %s\n%s", name(n), n.Log())
	}
	return out
}
