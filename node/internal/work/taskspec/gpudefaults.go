package taskspec

import (
	"cmp"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/work/pools"
)

// The defaults for each of a task's GPUs. A driver and a data loader need more than other work.
const (
	gpuMemoryBytes  = 4 << 30
	gpuPIDs         = 1024
	gpuMaxCPUMillis = 4000
)

func gpusOf(s *fsm.Shape) int64 { return s.Devices.Count(client.GPU) + int64(s.OtherGPUs) }

func defaultMemoryOf(t *client.TaskSpec) int64 {
	if WithGPUsOfModels(t.Devices)[client.GPU] > 0 {
		return gpuMemoryBytes
	}
	return defaultMemoryBytes
}

// defaultMaxCPUOf returns the limit of a spec that names no CPUs.
func defaultMaxCPUOf(s *fsm.Shape) uint32 {
	return uint32(max(defaultMaxCPUMillis, gpusOf(s)*gpuMaxCPUMillis))
}

// CompleteDefaults gives an admitted spec those defaults that depend on the cluster.
func (s *Admitter) CompleteDefaults(asked client.Resources, spec *fsm.Spec) {
	if s.Host == nil || s.Host.State == nil {
		return
	}
	s.growWithGPUs(asked, spec)
	s.allowIdleCPU(asked, spec)
}

// growWithGPUs multiplies the default CPUs and memory by the number of GPUs, as far as they are affordable.
func (s *Admitter) growWithGPUs(asked client.Resources, spec *fsm.Spec) {
	shape := &spec.Shape
	gpus := gpusOf(shape)
	if gpus <= 1 && shape.OtherGPUs == 0 {
		return
	}
	most := s.affordable(shape, fsm.Resources{CPUMillis: gpus * defaultCPUMillis, MemoryBytes: gpus * gpuMemoryBytes})
	if asked.CPUMillis == 0 {
		cpu := uint32(most.CPUMillis)
		shape.CPUMillis = max(shape.CPUMillis, min(cpu, cmp.Or(spec.MaxCPUMillis, cpu)))
	}
	if asked.MemoryBytes == 0 {
		memory := uint64(most.MemoryBytes) >> 20 << 20
		shape.MemoryBytes = max(shape.MemoryBytes, min(memory, cmp.Or(shape.RetryMemoryBytes/2, memory)))
	}
	if asked.PIDs == 0 {
		spec.PIDs = max(spec.PIDs, uint32(gpus)*gpuPIDs)
	}
}

// affordable lowers what a task would like to the share of its devices in its quota, and in every
// node that could run it. It returns nothing if no such node is known.
func (s *Admitter) affordable(shape *fsm.Shape, most fsm.Resources) fsm.Resources {
	lowerTo := func(cpuMillis, memoryBytes, units, of int64) {
		if cpuMillis > 0 {
			most.CPUMillis = min(most.CPUMillis, cpuMillis*units/of)
		}
		if memoryBytes > 0 {
			most.MemoryBytes = min(most.MemoryBytes, min(memoryBytes, maxMemoryBytes)*units/of)
		}
	}
	workers := s.workersFor(shape)
	if len(workers) == 0 {
		return fsm.Resources{}
	}
	for _, w := range workers {
		units, of := largestShare(shape.Devices.WithoutModels(), w.Devices.Total)
		// Other tasks may fill all but what the node keeps for those with a device.
		lowerTo(cmp.Or(w.Devices.KeptCPUMillis, w.TotalCPUMillis), cmp.Or(w.Devices.KeptMemoryBytes, w.TotalMemoryBytes), units, of)
	}
	n, _ := fsm.FindNamespace(s.Host.State, fsm.NamespaceName(shape.Namespace))
	gpuQuota := n.Quota.Devices.Count(client.GPU) + n.Quota.SeparateGPUs.Sum()
	lowerTo(n.Quota.CPUMillis, n.Quota.MemoryBytes, gpusOf(shape), max(gpusOf(shape), gpuQuota))
	return most
}

// largestShare returns the largest fraction that is wanted of any kind.
func largestShare(wanted, offered fsm.Devices) (units, of int64) {
	of = 1
	for kind, number := range wanted.All() {
		if total := max(offered.Count(kind), number); number*of > units*total {
			units, of = number, total
		}
	}
	return units, of
}

// workersFor returns those that suit a shape, including one that its pool could start.
func (s *Admitter) workersFor(shape *fsm.Shape) (workers []fsm.WorkerView) {
	for _, w := range s.Host.State.PlanView(0, 0).Workers {
		if w.Suits(shape) {
			workers = append(workers, w)
		}
	}
	pool, _ := pools.For(pools.All(s.Host.State), shape)
	if r := pool.Record; r.CPUMillis > 0 && pool.Misfit(shape) == "" {
		workers = append(workers, r.Worker())
	}
	return workers
}
