package translate

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
)

// This file has what Slurm derives for a job that does not ask for it.

// gpuCount adds up the value of an option such as --gpus. It returns 0 for an invalid one, which chooseDevices judges.
func gpuCount(text string) int64 {
	gpus, _ := parseGPUs(text)
	return gpus["gpu"]
}

// tasksByGPUs gives a batch job a task for each share of its GPUs, or returns 0. Slurm's srun does not count so.
func (b *builder) tasksByGPUs() int64 {
	total, each := gpuCount(b.Options.Value("gpus")), gpuCount(b.Options.Value("gpus-per-task"))
	if b.isStep() || each == 0 {
		return 0
	}
	return total / each
}

// takeAllGPUs gives an exclusive job as many as each of its possible nodes has.
func (b *builder) takeAllGPUs() {
	asked, least := b.step.Devices["gpu"], b.least(gpusForOneJob)
	someHaveMore := slices.ContainsFunc(b.nodes, func(n client.PartitionNode) bool { return gpusForOneJob(n) > max(asked, least) })
	if least > asked {
		b.step.Devices["gpu"], b.env["SLURM_GPUS_ON_NODE"] = least, itoa(least)
		b.settings.UnaskedGPUs = int(least - asked)
	}
	if someHaveMore {
		b.cautions = append(b.cautions, fmt.Sprintf("--exclusive gives the job %d GPUs, and some of its possible nodes have more: ask for them with --gpus", max(asked, least)))
	}
}

func gpusForOneJob(n client.PartitionNode) int64 { return n.Devices["gpu"] - n.SharedGPUSlots }

// countTasksByCPUs fills the job of an srun that names the CPUs of each task, but not their number.
func (b *builder) countTasksByCPUs(cpusPerTask int64) {
	fills := b.isStep() && b.Options.Has("cpus-per-task") && !b.Options.Has("ntasks", "ntasks-per-node", "gpus-per-task", "cpus-per-gpu", "pty")
	if !fills {
		return
	}
	b.tasks = b.cpus / cpusPerTask * b.size
	b.describeTasks()
}

// countSlots lets mpirun fill the CPUs of a job that names no number of tasks.
func (b *builder) countSlots(cpusPerTask int64) {
	if _, counted := b.env["SLURM_NTASKS"]; !counted {
		b.env["SLURM_TASKS_PER_NODE"] = b.spread(b.cpus / cpusPerTask * b.size)
	}
}

// correctCPUsPerTask overrides the variable that a job without --cpus-per-task inherits, as from the shell of salloc.
func (b *builder) correctCPUsPerTask(exported []string) {
	const name = "SLURM_CPUS_PER_TASK"
	inherited := slices.ContainsFunc(exported, func(variable string) bool { return strings.HasPrefix(variable, name+"=") })
	if inherited && !b.Interactive {
		b.env[name] = "1"
	}
}

// inheritedTasks returns the variables with the submitting job's number of tasks, for a job that names none.
// Slurm passes them on despite --export. Without them, srun --cpus-per-task would fill the job with tasks.
func (b *builder) inheritedTasks() []string {
	_, counted := b.env["SLURM_NTASKS"]
	if counted || b.Interactive {
		return nil
	}
	return slices.DeleteFunc(slices.Concat(b.Environ, b.ParentEnviron), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return name != "SLURM_NTASKS" && name != "SLURM_NPROCS"
	})
}
