package sandboxes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
	"holdfast/sandbox"
)

// taskEnv returns an attempt's environment: the spec's variables, and a default
// for each name that the spec leaves out.
func taskEnv(run worker.Run, node string, maxCPUMillis int64) []string {
	limits := runtimeLimitEnv(run.Spec.Runtime == "", int64(run.Spec.Shape.MemoryBytes), max(int64(run.Spec.Shape.CPUMillis), maxCPUMillis))
	hasOnlyLoopback := run.Spec.Runtime == "" && run.Spec.Shape.Gang.Size == 0
	if hasOnlyLoopback {
		// Open MPI 4 skips lo if there is more than one address, and lo gets a second one at the task's first use of netlink.
		limits = append(limits, "OMPI_MCA_oob_tcp_if_include=lo")
	}
	ref := run.Spec.Shape.Gang.Of(fsm.AttemptRef{Task: run.Key.Task, Attempt: run.Key.Attempt})
	defaults := append([]string{
		"PATH=" + attempt.DefaultPath,
		"HOME=/tmp",
		"LANG=C.UTF-8",
		fmt.Sprintf("HOLDFAST_TASK_ID=%s", ref.Task),
		fmt.Sprintf("HOLDFAST_ATTEMPT=%d", ref.Attempt),
		"HOLDFAST_NODE=" + node,
	}, limits...)
	switch {
	case run.Spec.ForBuild() && run.Spec.Runtime != "": // gVisor shows the limits in /proc
		defaults = nil
	case run.Spec.ForBuild():
		defaults = limits
	}
	defaults = slices.DeleteFunc(defaults, func(entry string) bool {
		prefix := entry[:strings.IndexByte(entry, '=')+1]
		return slices.ContainsFunc(run.Spec.Env, func(own string) bool { return strings.HasPrefix(own, prefix) })
	})
	return append(defaults, run.Spec.Env...)
}

// runtimeLimitEnv tells language runtimes how to size their heaps and thread pools.
// Others read that from the cgroup. Go never reads the memory limit there, and Java would take a
// quarter of it. Heaps get only part of the memory: stacks, code and /tmp share the limit.
func runtimeLimitEnv(native bool, memoryBytes, cpuMillis int64) []string {
	mib := cmp.Or(memoryBytes, sandbox.DefaultMemoryBytes) >> 20
	cpus := (cmp.Or(cpuMillis, sandbox.DefaultCPUMillis) + 999) / 1000
	nodeOptions := fmt.Sprint("NODE_OPTIONS=--max-old-space-size=", mib*3/4)
	if native { // gVisor has netlink, and not this file
		nodeOptions += " --require=" + sandbox.NodePreload
	}
	return []string{
		// Some JVMs miss the cgroup, and JDK 26 deprecates MaxRAM. Unlike -Xmx, this yields to a larger -Xms.
		fmt.Sprintf("JAVA_TOOL_OPTIONS=-XX:ErgoHeapSizeLimit=%dm -XX:MaxRAMPercentage=60.0 -XX:ActiveProcessorCount=%d", mib*3/5, cpus),
		nodeOptions,
		fmt.Sprintf("GOMAXPROCS=%d", cpus),
		fmt.Sprintf("GOMEMLIMIT=%dMiB", mib*4/5),
		fmt.Sprintf("PYTHON_CPU_COUNT=%d", cpus),
		fmt.Sprintf("OMP_NUM_THREADS=%d", cpus), // also read by nproc and OpenBLAS
		// Binding has no effect, and Open MPI could only fail at it.
		"OMPI_MCA_hwloc_base_binding_policy=none",
		// Open MPI 4 does not check whether a process may read another's memory.
		"OMPI_MCA_btl_vader_single_copy_mechanism=none",
		// Nor does MPICH 5, which aborts at its first large message.
		"MPIR_CVAR_CH4_CMA_ENABLE=0",
		// Open MPI 5 crashes on gVisor if PMIx keeps its data in shared memory.
		"PMIX_MCA_gds=hash",
	}
}
