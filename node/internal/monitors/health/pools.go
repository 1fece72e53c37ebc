package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/work/pools"
)

var demandLabels = []string{"pool", "constraints", "abilities", "state"}

var (
	demandTasksDesc   = describe("holdfast_demand_tasks", "Tasks that wait for a node, are held by a quota or do not fit their pool, including those that arrays have yet to create.", demandLabels...)
	demandCPUDesc     = describe("holdfast_demand_cpus", "CPUs that those tasks would reserve.", demandLabels...)
	demandMemoryDesc  = describe("holdfast_demand_memory_bytes", "Memory that those tasks would reserve.", demandLabels...)
	demandDevicesDesc = describe("holdfast_demand_devices", "Devices that those tasks would hold.", append(slices.Clip(demandLabels), "kind")...)

	poolCPUDesc    = describe("holdfast_pool_used_cpus", "CPUs that running work reserves on a pool's workers.", "pool")
	poolMemoryDesc = describe("holdfast_pool_used_memory_bytes", "Memory that running work reserves on a pool's workers.", "pool")
)

// poolMetrics are for an autoscaler that also scales in, and so must count the work that runs.
func poolMetrics(declared []pools.Pool, nodes []node, set setGauge) {
	for _, pool := range declared {
		var cpuMillis, memoryBytes int64
		for _, n := range nodes {
			if pool.Has(n.NodeView) {
				cpuMillis += n.UsedCPUMillis
				memoryBytes += n.UsedMemoryBytes
			}
		}
		set(poolCPUDesc, float64(cpuMillis)/1000, pool.Name)
		set(poolMemoryDesc, float64(memoryBytes), pool.Name)
	}
}

func demandMetrics(groups []client.DemandGroup, set setGauge) {
	for _, g := range groups {
		for state, sum := range map[string]client.DemandSum{"waiting": g.Waiting, "held_by_quota": g.HeldByQuota, "unschedulable": g.Unschedulable} {
			labels := []string{g.Pool, g.Constraints, g.Abilities, state}
			set(demandTasksDesc, float64(sum.Tasks), labels...)
			set(demandCPUDesc, float64(sum.CPUMillis)/1000, labels...)
			set(demandMemoryDesc, float64(sum.MemoryBytes), labels...)
			for kind, units := range sum.Devices.Get() {
				set(demandDevicesDesc, float64(units), append(labels, kind)...)
			}
		}
	}
}

// poolWait is ready work whose constraints a pool meets.
type poolWait struct {
	pool  pools.Pool
	shape *fsm.Shape
	since time.Time // when the work became ready
}

// queuedWork returns what the tasks that are ready to start demand of a node, apart from those that are for a pool.
func queuedWork(state *fsm.State) (shapes []*fsm.Shape, waits []poolWait) {
	declared := pools.All(state)
	view := state.PlanView(1, maxQueueClasses)
	for _, class := range view.OverQuota { // no pool starts a worker for these
		if _, served := pools.For(declared, class.Shape); !served {
			shapes = append(shapes, class.Shape)
		}
	}
	for _, class := range view.Classes {
		pool, served := pools.For(declared, class.Shape)
		if !served {
			shapes = append(shapes, class.Shape)
		} else if ready, queued := state.ReadySince(class.Tasks[0].ID); queued {
			waits = append(waits, poolWait{pool, class.Shape, time.Unix(0, ready)})
		}
	}
	return shapes, waits
}

// overduePoolWaits returns the work that no node suits, and that has waited as long as its pool may take to start.
func (f *facts) overduePoolWaits() (overdue []poolWait) {
	for _, w := range f.poolWaits {
		hasNode := slices.ContainsFunc(f.nodes, func(n node) bool { return !n.Closed() && n.suits(w.shape) })
		if !hasNode && f.clock.Time.Sub(w.since) > w.pool.Timeout() {
			overdue = append(overdue, w)
		}
	}
	return overdue
}

func poolUnsuitable(f *facts, viewer Viewer) *client.ClusterProblem {
	var names, causes []string
	for _, w := range f.overduePoolWaits() {
		if misfit := w.pool.Misfit(w.shape); misfit != "" && !slices.Contains(names, w.pool.Name) {
			names = append(names, w.pool.Name)
			causes = append(causes, fmt.Sprintf("the workers of pool %s %s", w.pool.Name, misfit))
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	slices.Sort(causes)
	return &client.ClusterProblem{
		Summary:  fmt.Sprintf("Queued work cannot start, because the workers of %s are too small for it or lack an ability.", named("pool", names)),
		Cause:    viewer.cause(strings.Join(causes[:min(len(causes), causesShown)], "; ")),
		Next:     "Have the work ask for less, or add a pool that can run it. If the pool's machines have changed, start one of them.",
		Subjects: names,
	}
}

func poolEmpty(f *facts, _ Viewer) *client.ClusterProblem {
	var names []string
	now := f.clock.Time
	for _, w := range f.overduePoolWaits() {
		hasWorker := slices.ContainsFunc(f.nodes, func(n node) bool { return n.Up() && !n.Closed() && w.pool.Has(n.NodeView) })
		// A pool that has just been reclaimed gets as long to return as it had to start.
		overdue := now.Sub(w.pool.EmptySince(now)) > w.pool.Timeout()
		if !hasWorker && overdue && w.pool.Misfit(w.shape) == "" && !slices.Contains(names, w.pool.Name) {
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
