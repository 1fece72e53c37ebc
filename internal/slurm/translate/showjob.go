package translate

import (
	"fmt"
	"slices"
	"time"
)

// HasOwnSupervisor reports whether the job is a stored one of 0.11.0, whose shell programs know no steps.
func (r *Row) HasOwnSupervisor() bool { return r.Job.Spec.Slurm == nil }

// isBatchJob is false for a job of srun or salloc.
func (r *Row) isBatchJob() bool {
	return r.HasOwnSupervisor() || slices.Index(r.Job.Spec.Command, "sbatch") == 0
}

// nice is the value that stands for the job's priority.
func (r *Row) nice() int { return (defaultPriority - r.Job.Steps[0].Priority) * nicePerPriority }

// Describe returns a row as scontrol show job does, in lines. why says in words what it waits for, or why it has ended.
func (r *Row) Describe(why string) []string { return r.describe(why, r.expectedEnd()) }

func (r *Row) describe(why string, end time.Time) []string {
	first := "JobId=" + r.rawID()
	if r.IsArray() {
		first += fmt.Sprintf(" ArrayJobId=%d ArrayTaskId=%s", r.Number(), r.indexText())
	}
	if limit := r.Job.Steps[0].MaxParallel; limit > 0 {
		first += " ArrayTaskThrottle=" + itoa(limit)
	}
	batchFlag := 0
	if r.isBatchJob() {
		batchFlag = 1
	}
	batchHost := ""
	if r.batchHost() != "" {
		batchHost = "BatchHost=" + r.batchHost()
	}
	lines := []string{
		first + " JobName=" + r.Name(),
		fmt.Sprintf("UserId=%s(%s)", r.User(), r.variable("JOB_UID", "")),
		fmt.Sprintf("Priority=%d Nice=%d Account=%s QOS=%s", r.Job.Steps[0].Priority, r.nice(), r.variable("JOB_ACCOUNT", "(null)"), r.variable("JOB_QOS", "normal")),
		fmt.Sprintf("JobState=%s Reason=%s Dependency=%s", r.State, r.reason(), r.dependency()),
		fmt.Sprintf("Requeue=%d Restarts=%d BatchFlag=%d Reboot=0 ExitCode=%s", min(1, len(r.Job.Spec.RetryExitCodes)), r.restarts(), batchFlag, r.exitText()),
		fmt.Sprintf("RunTime=%s TimeLimit=%s TimeMin=N/A", longTime(r.elapsed()), limitText(r.limit(), longTime, "UNLIMITED")),
		"SubmitTime=" + timeText(r.Job.SubmittedAt, "Unknown"),
		fmt.Sprintf("StartTime=%s EndTime=%s Deadline=N/A", timeText(r.expectedStart(), "Unknown"), timeText(end, "Unknown")),
		"Partition=" + r.partition(),
		"NodeList=" + r.nodeList(),
		batchHost,
		fmt.Sprintf("NumNodes=%d NumCPUs=%d NumTasks=%s CPUs/Task=%s", r.size(), r.cpus(), r.tasks(), r.variable("CPUS_PER_TASK", "1")),
		"TRES=" + r.tres(),
		r.leastMemory(),
		"Features=" + r.variable("JOB_CONSTRAINTS", "(null)"),
		"Command=" + r.variable("JOB_COMMAND", "(null)"),
		"WorkDir=" + r.Job.Spec.WorkDir,
		"StdErr=" + r.file("JOB_STDERR"),
		"StdIn=" + r.file("JOB_STDIN"),
		"StdOut=" + r.file("JOB_STDOUT"),
	}
	if comment := r.variable("JOB_COMMENT", ""); comment != "" {
		lines = append(lines, "Comment="+comment)
	}
	if why != "" {
		lines = append(lines, "SystemComment="+why)
	}
	for i := range lines {
		lines[i] = printable(lines[i])
	}
	return slices.DeleteFunc(lines, func(line string) bool { return line == "" })
}

// leastMemory shows the memory in the form in which the job has asked for it.
func (r *Row) leastMemory() string {
	if perCPU := r.variable("MEM_PER_CPU", ""); perCPU != "" {
		return "MinMemoryCPU=" + sizeText(number(perCPU))
	}
	return "MinMemoryNode=" + r.memoryOnNode()
}
