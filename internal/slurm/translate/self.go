package translate

import (
	"maps"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
)

// startDelay is how much later than its StartTime a job's timer usually starts, at most.
const startDelay = 2 * time.Second

// requeueCode marks a job that can be requeued, as in the records of a server.
const requeueCode = 213

// OwnRows returns the row of the job that a command runs in, as far as that job knows it.
// It reports false unless refs name nothing else.
func OwnRows(self *stepd.Self, refs []Ref) ([]Row, bool) {
	record := ownRecord(self)
	task := record.Started[0]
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
	rows, err := Rows([]client.JobRecord{record}, nil, false, time.Now())
	return rows, err == nil
}

// ownRecord puts a job's variables and the record from its node into the form that the server has.
func ownRecord(self *stepd.Self) client.JobRecord {
	env, facts := maps.Clone(self.Variables), self.Record
	record := client.JobRecord{Mine: true, Started: []client.TaskRecord{{
		ID: env["HOLDFAST_TASK_ID"], Index: number(env["SLURM_ARRAY_TASK_ID"]), State: "running", Attempt: 1, Restarts: number(env["SLURM_RESTART_COUNT"]),
		NodeName: facts.Node, StartedAt: &facts.StartedAt,
	}}}
	record.ID, record.Name, record.State, record.SubmittedAt = env["HOLDFAST_JOB_ID"], env["SLURM_JOB_NAME"], "running", facts.SubmittedAt
	record.Steps = []client.JobStep{{State: "running", Array: env["SLURM_ARRAY_TASK_ID"] != "", Priority: facts.Priority, MaxParallel: facts.MaxParallel}}
	record.Spec = client.TaskSpec{
		Env: env, WorkDir: env["PWD"], Devices: self.Devices, Labels: map[string]string{Label: env["SLURM_JOB_PARTITION"]}, Priority: &facts.Priority,
		Resources: client.Resources{CPUMillis: facts.CPUMillis, MemoryBytes: facts.MemoryBytes}, Slurm: &client.SlurmJob{Strict: true},
	}
	record.Spec.Timeouts.Run = client.Duration(facts.Limit)
	if size := number(env["SLURM_JOB_NUM_NODES"]); size > 1 {
		record.Spec.Gang = int(size)
		record.Started[0].NodeNames, _ = stepd.Hostnames(env["SLURM_JOB_NODELIST"]) // the supervisor has written it
	}
	if !self.Interactive {
		record.Spec.Command = []string{"sbatch"}
	}
	if self.Requeue {
		record.Spec.RetryExitCodes = []int{requeueCode}
	}
	return record
}

// DescribeSelf is Describe for the row of OwnRows.
func DescribeSelf(self *stepd.Self, row Row) []string {
	end, deadline := row.expectedEnd(), time.Unix(self.Record.Deadline, 0)
	if !end.IsZero() && deadline.Sub(end).Abs() > startDelay { // it has been suspended, or took long to start
		end = deadline
	}
	return row.describe("", end)
}
