package supervisor

import "fmt"

// named returns the memory and GPUs that a step's own options ask for. Outside a strict partition, it does not hold them.
func (s *step) named(caller, job environ, total resources) (named resources) {
	if choseGPUs := caller["CUDA_VISIBLE_DEVICES"] != job["CUDA_VISIBLE_DEVICES"]; !choseGPUs {
		named.gpus = s.countGPUs(nil, 0)
	}
	s.uses = resources{cpus: min(s.tasks*s.cpus, total.cpus), gpus: named.gpus}
	named.mib, _ = s.countMemory(nil) // these partitions ignore an invalid size
	return named
}

// clashes says what a step that has started would have waited for in Slurm.
func (q *stepQueue) clashes(t *turn) (warnings []string) {
	if t.named == (resources{}) {
		return nil
	}
	var others resources
	for _, other := range q.running {
		if other != t {
			others.mib, others.gpus = others.mib+other.named.mib, others.gpus+other.named.gpus
		}
	}
	sharesMemory := t.named.mib > 0 && others.mib > 0 && q.total.mib > 0
	if sharesMemory && t.named.mib+others.mib > q.total.mib {
		warnings = append(warnings, fmt.Sprintf("the running steps ask for more than the job's %d MiB, which they share: a strict partition makes them wait for memory", q.total.mib))
	}
	if t.named.gpus > 0 && others.gpus > 0 {
		warnings = append(warnings, "the running steps see the same GPUs: give each its own CUDA_VISIBLE_DEVICES, or choose a strict partition")
	}
	return warnings
}
