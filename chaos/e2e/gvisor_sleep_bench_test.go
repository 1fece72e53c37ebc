//go:build gvisor && bench

package e2e

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

var countersSeed = flag.Uint64("counters.seed", 1, "chooses the order of the requests of TestGVisorCountersOutlastChanges")

// residents counts the running workspaces by node, and the sleeping ones.
func (m *machines) residents() (byNode map[string]int, asleep int) {
	list, err := m.cl.Workspaces(m.ctx)
	m.ok(err)
	byNode = map[string]int{}
	for _, w := range list.Workspaces {
		if w.State == "running" {
			byNode[w.Node]++
		} else if w.Asleep {
			asleep++
		}
	}
	return byNode, asleep
}

// allowLonger is for tests that store and restore some GiB.
func (m *machines) allowLonger() {
	ctx, cancel := context.WithTimeout(m.Context(), 3*patience)
	m.Cleanup(cancel)
	m.ctx = ctx
}

func TestBenchGVisorSpread(t *testing.T) {
	const workspaces, nodes = 30, 3
	for _, runtime := range []string{"native", "gvisor"} {
		t.Run(runtime, func(t *testing.T) {
			m := startMachines(t, nodes)
			for i := range workspaces {
				m.holdfast("workspace", "create", fmt.Sprint("w", i), "--image", "box:1", "--runtime", runtime)
			}
			byNode, _ := m.residents()
			counts := slices.Sorted(maps.Values(byNode))
			t.Logf("FIGURE the fullest node against the mean, on %s: %.2f (%v)", runtime, float64(slices.Max(counts))*nodes/workspaces, counts)
		})
	}
}

// Only the ballast counts, and not what gVisor takes.
func TestBenchGVisorDensity(t *testing.T) {
	const offerMiB, ballastMiB, workspaces = 256, 64, 40
	s := startSleepers(t, 1, offerMiB)
	s.allowLonger()
	sites := s.createSites(workspaces, 2, 256, ballastMiB)
	for _, i := range rand.Perm(workspaces) {
		s.ok(s.visit(s.cluster.Nodes[0], sites[i]))
	}
	t.Logf("FIGURE memory of workspaces that all kept their processes, against the offer: %.1f", float64(workspaces*ballastMiB)/offerMiB)
}

// All grow at once, to about twice what the nodes offer.
func TestBenchGVisorCrowd(t *testing.T) {
	s := startSleepers(t, 3, 512)
	sites := s.createSites(20, 6, 256, 110)
	for _, site := range sites {
		s.ok(s.visit(s.cluster.Nodes[0], site))
	}
	byNode, asleep := s.residents()
	t.Logf("FIGURE all %d kept their processes: %v run, %d sleep", len(sites), slices.Sorted(maps.Values(byNode)), asleep)
}

func TestBenchGVisorWake(t *testing.T) {
	s := startSleepers(t, 1, 1024)
	node, site := s.cluster.Nodes[0], s.createSites(1, 1, 512, 32)[0]
	s.holdfast("workspace", "update", site.name, "--auto-resume")
	afterStop := func(f func()) func(int) time.Duration {
		return func(int) time.Duration {
			s.holdfast("workspace", "stop", site.name)
			return timed(f)
		}
	}
	compare(t, "a request that wakes, against a start and then the request", 21,
		afterStop(func() { s.ok(s.visit(node, site)) }),
		afterStop(func() {
			_, err := s.cl.StartWorkspace(s.ctx, site.name, client.WorkspaceStart{})
			s.ok(err)
			s.ok(s.visit(node, site))
		}))
}

// visitors request sites in random order, each its own, and repeat no request.
type visitors struct {
	*errgroup.Group
	ctx      context.Context
	answered atomic.Int64
	slowest  atomic.Int64 // a time.Duration

	mu      sync.RWMutex // read-locked during a request
	servers []*cluster.Node
}

func (s *sleepers) startVisitors(ctx context.Context, sites []*site, n int) *visitors {
	v := &visitors{servers: slices.Clone(s.cluster.Nodes)}
	v.Group, v.ctx = errgroup.WithContext(ctx)
	for i, own := range slices.Collect(slices.Chunk(sites, len(sites)/n)) {
		random := rand.New(rand.NewPCG(*countersSeed, uint64(i)))
		v.Go(func() (err error) {
			for err == nil && v.ctx.Err() == nil {
				v.mu.RLock()
				took := timed(func() { err = s.visit(v.servers[random.IntN(len(v.servers))], own[random.IntN(len(own))]) })
				v.mu.RUnlock()
				v.answered.Add(1)
				v.slowest.Store(max(v.slowest.Load(), int64(took)))
			}
			return err
		})
	}
	return v
}

// use is a load balancer's change of servers.
func (v *visitors) use(servers ...*cluster.Node) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.servers = servers
}

// The three nodes have memory for about a third of the workspaces.
func TestGVisorCountersOutlastChanges(t *testing.T) {
	s := startSleepers(t, 3, 256)
	s.allowLonger()
	sites := s.createSites(40, 3, 256, 32)
	ctx, stop := context.WithCancel(s.ctx)
	v := s.startVisitors(ctx, sites, 4)
	defer func() {
		stop()
		_ = v.Wait() // the test has seen the error, or has failed
	}()
	after := func(what string) map[string]int {
		goal := v.answered.Load() + 24
		until(t, s.ctx, "more responses", func(context.Context) error {
			if v.ctx.Err() == nil && v.answered.Load() < goal {
				return fmt.Errorf("%d of %d", v.answered.Load(), goal)
			}
			return nil
		})
		if v.ctx.Err() != nil {
			t.Fatalf("after %s: %v", what, v.Wait())
		}
		byNode, asleep := s.residents()
		t.Logf("%s after %s: %d responses; %v run, %d sleep", time.Now().Format(time.TimeOnly), what, v.answered.Load(), slices.Sorted(maps.Values(byNode)), asleep)
		return byNode
	}
	after("the start")

	fourth, err := s.cluster.Grow(s.ctx)
	s.ok(err)
	s.awaitGVisor()
	if after("a fourth node has joined")[fourth.ID] == 0 {
		t.Error("the new node runs nothing")
	}

	restarted, others := leader(t, s.ctx, s.cluster)
	drained := others[slices.IndexFunc(others, func(n *cluster.Node) bool { return n != fourth })]
	s.holdfast("nodes", "drain", drained.ID, "--wait")
	if n := after("a drain")[drained.ID]; n > 0 {
		t.Errorf("the drained node runs %d", n)
	}

	v.use(others...)
	s.stop(restarted)
	restart(t, s.ctx, s.cluster, restarted)
	v.use(s.cluster.Nodes...)
	after("the leader's restart")

	stop()
	s.ok(v.Wait())
	for _, site := range sites {
		s.ok(s.visit(restarted, site))
	}
	t.Logf("FIGURE %d correct responses, the slowest after %s", v.answered.Load()+int64(len(sites)), time.Duration(v.slowest.Load()).Round(time.Millisecond))
}
