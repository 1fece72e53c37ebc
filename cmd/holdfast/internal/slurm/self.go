package slurm

import (
	"slices"
	"time"

	"holdfast/client"
	"holdfast/sandbox/supervisor"
)

// OwnRows returns the row of the job that a command runs in, as far as that job knows it.
// It reports false unless refs name nothing else.
func OwnRows(self *supervisor.Self, refs []Ref) ([]Row, bool) {
	env := self.Variables
	task := client.TaskRecord{
		ID: env["HOLDFAST_TASK_ID"], Index: number(env["SLURM_ARRAY_TASK_ID"]), State: "running", Attempt: int(number(env["HOLDFAST_ATTEMPT"])),
		NodeName: env["HOLDFAST_NODE"], StartedAt: &self.Started,
	}
	record := client.JobRecord{Mine: true, Started: []client.TaskRecord{task}}
	record.ID, record.Name, record.State, record.SubmittedAt = env["HOLDFAST_JOB_ID"], env["SLURM_JOB_NAME"], "running", self.Started
	record.Steps = []client.JobStep{{State: "running", Array: env["SLURM_ARRAY_TASK_ID"] != ""}}
	var ownIndexes []int64
	if record.Steps[0].Array {
		ownIndexes = []int64{task.Index}
	}
	namesOthers := func(r Ref) bool {
		return r.TaskID() != task.ID && (r.JobID() != record.ID || !slices.Equal(r.Indexes, ownIndexes))
	}
	if len(refs) == 0 || slices.ContainsFunc(refs, namesOthers) {
		return nil, false
	}
	cpus := number(env["SLURM_CPUS_ON_NODE"])
	mib := number(env["SLURM_MEM_PER_NODE"]) + cpus*number(env["SLURM_MEM_PER_CPU"]) + self.Devices[client.GPU]*number(env["SLURM_MEM_PER_GPU"])
	record.Spec = client.TaskSpec{
		Env: env, WorkDir: env["PWD"], Devices: self.Devices, Labels: map[string]string{Label: env["SLURM_JOB_PARTITION"]}, Priority: new(defaultPriority),
		Resources: client.Resources{CPUMillis: int(cpus) * 1000, MemoryBytes: mib * mebibyte}, Slurm: &client.SlurmJob{},
	}
	if end := number(env["SLURM_JOB_END_TIME"]); end > 0 {
		record.Spec.Timeouts.Run = client.Duration(time.Unix(end, 0).Sub(self.Started).Round(time.Minute))
	}
	rows, err := Rows([]client.JobRecord{record}, nil, false, time.Now())
	return rows, err == nil
}
