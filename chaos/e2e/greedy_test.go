//go:build chaos

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// The small node.
const (
	smallNodeMemoryMiB = 600
	smallNodeDiskMiB   = 1024
)

func (n *tenant) detach(workspace string, command ...string) (*client.Process, error) {
	return n.StartProcess(n.ctx, workspace, client.ProcessRequest{Command: command})
}

// work is one round of what must succeed, whatever another namespace does. It keeps
// the longest time of each step.
func (n *tenant) work(slowest map[string]time.Duration) error {
	for name, step := range map[string]func() error{"command": n.write, "save": n.save, "task": n.runTask} {
		began := time.Now()
		if err := step(); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		slowest[name] = max(slowest[name], time.Since(began).Round(time.Millisecond))
	}
	return nil
}

func (n *tenant) write() error { return n.run("dev", "sh", "-c", "head -c 2000000 /dev/urandom >file") }

func (n *tenant) save() error {
	w, err := n.SaveWorkspace(n.ctx, "dev")
	if err == nil && w.SaveError != "" {
		err = errors.New(w.SaveError)
	}
	return err
}

// startSmallNode starts a server that runs no tasks, and a worker with little of everything.
func startSmallNode(t *testing.T, ctx context.Context) *cluster.Cluster {
	needRoot(t)
	dir := filepath.Join(scratch(t), "c")
	mountSmallDisk(t, filepath.Join(dir, "node2"), smallNodeDiskMiB)
	offers := [][]string{
		{"HOLDFAST_CPU_MILLIS=-1", fmt.Sprint("HOLDFAST_MEMORY_BYTES=", smallNodeMemoryMiB<<20)},
		{"HOLDFAST_CPU_MILLIS=4000", fmt.Sprint("HOLDFAST_MEMORY_BYTES=", smallNodeMemoryMiB<<20)},
	}
	c := start(t, ctx, cluster.Options{Nodes: 1, Dir: dir, Env: []string{"HOLDFAST_LEASE=14s"}, Wrap: func(i int, cmd *exec.Cmd) {
		cmd.Env = append(cmd.Env, offers[i]...)
	}})
	_, err := c.GrowWorker(ctx)
	loginOK(t, err)
	admin := dial(t, c, c.Nodes[0])
	for _, name := range []string{"greedy", "modest"} {
		_, err := admin.CreateNamespace(ctx, client.NamespaceRequest{Name: name})
		loginOK(t, err)
	}
	for name, value := range map[string]any{
		"storage.quotas": map[string]string{"greedy": "60MiB"}, "previews.domain": "preview.test", "rate_limit.files": 0, "rate_limit.workspace": 0,
	} {
		_, err := admin.SetSetting(ctx, name, value)
		loginOK(t, err)
	}
	return c
}

// guards P10, P16: one namespace takes all that it can of a small node, in every way at
// once. Another's commands, saves and tasks succeed, and neither node's process grows much.
func TestGreedyNamespace(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 7*time.Minute)
	defer cancel()
	c := startSmallNode(t, ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()
	background.Go(func() { capMemory(t, ctx, c.Nodes) })

	modest := newTenant(t, ctx, c, "modest", "submitter")
	loginOK(t, modest.create("dev", 64<<20))
	loginOK(t, modest.create("idle", 8<<20)) // it will be the longest idle
	sleeper, err := modest.detach("idle", "perl", "-e", `$x = "x" x 20e6; sleep 900`)
	loginOK(t, err)
	slowest := map[string]time.Duration{}
	loginOK(t, modest.work(slowest))

	g := &greedy{tenant: newTenant(t, ctx, c, "greedy", "submitter"), addr: c.Nodes[0].Addr, transport: slowTransport(t, c.Nodes[0])}
	g.prepare(t)

	var floods sync.WaitGroup
	for name, flood := range g.floods() {
		floods.Go(func() {
			began := time.Now()
			if err := flood(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			t.Logf("%s took %v", name, time.Since(began).Round(time.Millisecond))
		})
	}
	flooded := make(chan struct{})
	background.Go(func() {
		floods.Wait()
		close(flooded)
	})
	rounds := 0
	for last := false; !last; rounds++ {
		select {
		case <-flooded:
			last = true // once more, with all that the floods have left
		default:
		}
		if err := modest.work(slowest); err != nil {
			t.Fatalf("the other namespace, in round %d: %v", rounds, err)
		}
	}
	t.Logf("the other namespace worked %d rounds, at the slowest %v", rounds, slowest)

	if p, err := modest.Process(ctx, "idle", sleeper.ID); err != nil || p.Result != nil {
		t.Errorf("the other namespace's idle process: %+v, %v", p, err)
	}
	if w, err := newTenant(t, ctx, c, "greedy", "admin").StopWorkspace(ctx, "streams"); err != nil || w.State != "stopped" || w.Unchanged {
		t.Errorf("an admin's stop of the workspace with the streams: %+v, %v", w, err)
	}
	for i, name := range []string{"server", "worker"} {
		peak := peakMiB(c.Nodes[i])
		t.Logf("the %s's process held at most %d MiB", name, peak)
		if peak == 0 || peak > nodeProcessMiB {
			t.Errorf("the %s's process held %d MiB, want up to %d", name, peak, nodeProcessMiB)
		}
	}
}
