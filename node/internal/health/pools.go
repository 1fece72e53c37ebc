package health

import (
	"fmt"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/pools"
)

var demandLabels = []string{"pool", "constraints", "abilities", "state"}

var (
	demandTasksDesc  = describe("holdfast_demand_tasks", "Tasks that wait for a node or are held by a quota, including those that arrays have yet to create.", demandLabels...)
	demandCPUDesc    = describe("holdfast_demand_cpus", "CPUs that those tasks would reserve.", demandLabels...)
	demandMemoryDesc = describe("holdfast_demand_memory_bytes", "Memory that those tasks would reserve.", demandLabels...)
)

func demandMetrics(groups []client.DemandGroup, set setGauge) {
	for _, g := range groups {
		for state, sum := range map[string]client.DemandSum{"waiting": g.Waiting, "held_by_quota": g.HeldByQuota} {
			labels := []string{g.Pool, g.Constraints, g.Abilities, state}
			set(demandTasksDesc, float64(sum.Tasks), labels...)
			set(demandCPUDesc, float64(sum.CPUMillis)/1000, labels...)
			set(demandMemoryDesc, float64(sum.MemoryBytes), labels...)
		}
	}
}

// poolWait is ready work that a pool could run.
type poolWait struct {
	pool  pools.Pool
	shape *fsm.Shape
	since time.Time // when the work became ready or an ephemeral worker last left, whichever is later
}

// queuedWork returns what the tasks that are ready to start demand of a node, apart from those that a pool could run.
func queuedWork(state *fsm.State, now time.Time) (shapes []*fsm.Shape, waits []poolWait) {
	declared := pools.All(state)
	left := lastDeparture(state.Nodes(), now)
	for _, class := range state.PlanView(1, maxQueueClasses).Classes {
		pool, served := pools.For(declared, class.Shape)
		if !served {
			shapes = append(shapes, class.Shape)
		} else if ready, queued := state.ReadySince(class.Tasks[0].ID); queued {
			waits = append(waits, poolWait{pool, class.Shape, time.Unix(0, max(ready, left))})
		}
	}
	return shapes, waits
}

// lastDeparture returns when an ephemeral worker that had started last went away, in Unix ns.
// A pool that has just been reclaimed gets as long to return as it had to start.
func lastDeparture(nodes []fsm.NodeView, now time.Time) (at int64) {
	for _, n := range nodes {
		switch {
		case !n.Ephemeral || n.Name == "":
		case n.Removed:
			at = max(at, n.RemovedAt)
		case n.Lost || n.CPUMillis == 0 && len(n.Abilities) == 0: // or it is shutting down
			return now.UnixNano()
		}
	}
	return at
}

func poolEmpty(f *facts, _ Viewer) *client.ClusterProblem {
	var names []string
	for _, w := range f.poolWaits {
		// Work that is too large for the pool's workers is its submitter's to correct.
		hasNode := slices.ContainsFunc(f.nodes, func(n node) bool { return n.Up() && !n.Closed() && (n.suits(w.shape) || w.pool.Has(n.NodeView)) })
		overdue := f.clock.Time.Sub(w.since) > w.pool.Timeout()
		if !hasNode && overdue && !slices.Contains(names, w.pool.Name) {
			names = append(names, w.pool.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return &client.ClusterProblem{
		Summary:  fmt.Sprintf("Queued work cannot start, because %s %s no worker that takes tasks, and none was started in time.", named("pool", names), pick(len(names), "has", "have")),
		Next:     "Check the autoscaler, and that its join token is still valid. 'holdfast cluster demand' shows what waits.",
		Subjects: names,
	}
}
