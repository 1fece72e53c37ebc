//go:build gvisor

package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
)

// guards P17
func TestGVisorAndNativeRollouts(t *testing.T) {
	t.Parallel()
	runRollouts(t, []string{"native", "gvisor"}, 24, 4, "--lost-after", "3s")
}

func TestGVisor300Rollouts(t *testing.T) {
	suite.Mark(t, suite.Full)
	for _, runtime := range []string{"native", "gvisor"} {
		t.Run(runtime, func(t *testing.T) { runRollouts(t, []string{runtime}, 300, 16) })
	}
}

// rolloutFault is injected by a rollout on its node, between that rollout's work and its check.
type rolloutFault struct {
	after  int // rollouts
	node   *cluster.Node
	inject func() error
	done   atomic.Bool
}

// runRollouts requires the right result or an exception of each rollout, while tasks hold
// every CPU, one node fails and another is drained. The rollouts take turns in the runtimes.
func runRollouts(t *testing.T, runtimes []string, count, parallel int, flags ...string) {
	m := startMachines(t, 3, "HOLDFAST_CPU_MILLIS=2000")
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	m.ctx = ctx
	nodes := m.cluster.Nodes
	m.cl = dial(t, m.cluster, nodes[0])
	for _, runtime := range runtimes {
		m.holdfast(append([]string{"template", "create", runtime, "--runtime", runtime, "--image", "box:1", "--memory", "128MiB", "--on-loss", "fail"}, flags...)...)
	}
	filler := shell("filler", "sleep 3600")
	filler.Resources.CPUMillis = 2000
	for range nodes {
		id := submit(t, ctx, m.cl, filler).ID
		until(t, ctx, "a full node", func(ctx context.Context) error {
			task, err := m.cl.Get(ctx, id)
			if err == nil && task.State != "running" {
				err = fmt.Errorf("its task is %s", task.State)
			}
			return err
		})
	}
	faults := []*rolloutFault{
		{after: count / 6, node: nodes[2], inject: nodes[2].Kill},
		{after: count / 2, node: nodes[1], inject: func() error {
			_, err := m.cl.Drain(ctx, nodes[1].ID, true)
			return err
		}},
	}

	api := m.dialE2B()
	var next, exceptions atomic.Int64
	var agents sync.WaitGroup
	for range parallel {
		agents.Go(func() {
			for i := int(next.Add(1)); i <= count; i = int(next.Add(1)) {
				var box e2bSandbox
				if err := api.call(ctx, "POST /sandboxes", e2bBody{"templateID": runtimes[i%len(runtimes)], "timeout": 600}, &box); err != nil {
					t.Errorf("rollout %d got no sandbox: %v", i, err)
					continue
				}
				if err := m.rollout(api, box, i, faults); err != nil {
					t.Logf("rollout %d: %v", i, err)
					exceptions.Add(1)
				}
				if err := api.call(ctx, "DELETE /sandboxes/"+box.ID, nil, nil); err != nil {
					t.Errorf("rollout %d was not killed: %v", i, err)
				}
			}
		})
	}
	agents.Wait()
	t.Logf("%d of %d rollouts raised an exception", exceptions.Load(), count)
	if n := int(exceptions.Load()); n == 0 || n > len(faults)*parallel {
		t.Errorf("the faults should disturb some of the %d rollouts that run at a time, and no others", parallel)
	}
	for _, fault := range faults {
		if !fault.done.Load() {
			t.Errorf("no rollout after the first %d ran on node %s", fault.after, fault.node.ID)
		}
	}
	if list, err := m.cl.Workspaces(ctx); err != nil || len(list.Workspaces) > 0 {
		t.Errorf("left over: %+v, %v", list, err)
	}
}

// rollout returns what an SDK would raise. A wrong result fails the test.
func (m *machines) rollout(api e2bClient, box e2bSandbox, i int, faults []*rolloutFault) error {
	answer := fmt.Sprintln("answer", i)
	if err := api.write(m.ctx, box, "answer", answer); err != nil {
		return err
	}
	work, check := "cp answer /tmp/copy", "cat /tmp/copy"
	if i%3 > 0 {
		work = "httpd -p 127.0.0.1:8000 </dev/null >/dev/null 2>&1"
		check = "wget -qO- http://127.0.0.1:8000/answer"
	}
	var output strings.Builder
	if err := api.run(m.ctx, box, work, &output); err != nil {
		return err
	}
	w, err := m.cl.Workspace(m.ctx, box.ID)
	if err != nil {
		return err
	}
	for _, fault := range faults {
		if i > fault.after && w.Node == fault.node.ID && !fault.done.Swap(true) {
			if err := fault.inject(); err != nil {
				m.Error(err)
			}
		}
	}
	time.Sleep(time.Duration(i%4) * 500 * time.Millisecond) // the model thinks
	if err := api.run(m.ctx, box, "sleep 0.5; "+check, &output); err != nil {
		return err
	}
	if output.String() != answer {
		m.Errorf("rollout %d got %q and no exception, want %q", i, &output, answer)
	}
	return nil
}
