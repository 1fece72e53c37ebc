package translate

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"holdfast/client"
)

// This file has the rows of steps: the script's, which is called batch, and those of srun.

const (
	batchStep       = "batch"
	stepQueueFormat = "%.15i %.8j %.9P %.8u %.9M %N"
)

func (r *Row) isStep() bool { return r.isBatch || r.step != nil }

// stepID returns what follows the dot, or "" in the row of a job.
func (r *Row) stepID() string {
	switch {
	case r.isBatch:
		return batchStep
	case r.step != nil:
		return itoa(r.step.Number)
	}
	return ""
}

func (r *Row) stepName() string {
	if r.step != nil {
		return r.step.Name
	}
	return batchStep
}

func (r *Row) stepTasks() string {
	switch {
	case r.isBatch:
		return "1"
	case r.step != nil:
		return itoa(r.step.Tasks)
	}
	return ""
}

// stepLimit is 0 for none.
func (r *Row) stepLimit() time.Duration {
	if r.step == nil {
		return 0
	}
	return time.Duration(r.step.TimeLimit)
}

// showsJob is false if only some of the job's steps are selected.
func (r *Row) showsJob() bool { return r.onlySteps == nil }

// Steps returns the rows of a job's selected steps.
func (r *Row) Steps() (rows []Row) {
	if r.start().IsZero() {
		return nil
	}
	if r.isBatchJob() {
		batch := *r
		batch.isBatch = true
		rows = append(rows, batch)
	}
	if r.Task.Sruns != nil {
		for i := range r.Task.Sruns.Steps {
			rows = append(rows, r.rowOfStep(&r.Task.Sruns.Steps[i]))
		}
	}
	return slices.DeleteFunc(rows, func(step Row) bool { return !r.showsJob() && !slices.Contains(r.onlySteps, step.stepID()) })
}

func (r *Row) rowOfStep(step *client.SrunStep) Row {
	row := *r
	row.step = step
	row.Task = &client.TaskRecord{ID: r.Task.ID, NodeName: r.Task.NodeName, StartedAt: &step.StartedAt, FinishedAt: step.FinishedAt}
	for _, rank := range step.Nodes {
		if rank >= 0 && rank < len(r.Task.NodeNames) {
			row.Task.NodeNames = append(row.Task.NodeNames, r.Task.NodeNames[rank])
		}
	}
	switch {
	case step.FinishedAt == nil && (r.State == Running || r.State == Completing):
		row.State = Running
	case step.FinishedAt == nil: // its node has not reported its end
		row.State, row.Task.FinishedAt = Cancelled, new(r.end())
		if r.State == NodeFail {
			row.State = NodeFail
		}
	case step.TimedOut:
		row.State = Timeout
	case step.OutOfMemory:
		row.State = OutOfMemory
	case step.Exit.Signal != 0:
		row.State = Cancelled
	case step.Exit.Code != 0:
		row.State = Failed
	default:
		row.State = Completed
	}
	return row
}

func (r *Row) derivedExit() string {
	var worst client.SrunExit
	if r.Task.Sruns != nil {
		worst = r.Task.Sruns.Derived
	}
	return itoa(worst.Code) + ":" + itoa(worst.Signal)
}

// queueID is rawID, except that the last element of an array has the ID of that array, as in Slurm.
func (r *Row) queueID() string {
	if r.HasArrayID() {
		return itoa(r.Number())
	}
	return r.rawID()
}

// HasArrayID reports whether the row has the last element of an array.
func (r *Row) HasArrayID() bool {
	return r.Job.LastIndex != nil && slices.Contains(r.Indexes, *r.Job.LastIndex)
}

// MayLackSteps reports whether the job has run where no steps were recorded, as in most partitions up to 0.13.0.
func (r *Row) MayLackSteps() bool {
	recorded := r.Task.Sruns != nil || !r.HasOwnSupervisor() && r.Job.Spec.Slurm.Strict
	return !recorded && !r.start().IsZero()
}

// MissingSteps says what the listed steps of some rows lack, or is empty.
func MissingSteps(rows []Row) string {
	for _, r := range rows {
		sruns := r.Task.Sruns
		switch {
		case sruns == nil:
		case sruns.Count > len(sruns.Steps):
			return fmt.Sprintf("only %d of the %d steps of job %s are kept; its DerivedExitCode covers all of them", len(sruns.Steps), sruns.Count, r.ID())
		case r.State != Running && r.State != Completing && slices.ContainsFunc(sruns.Steps, func(s client.SrunStep) bool { return s.FinishedAt == nil }):
			return fmt.Sprintf("the node of job %s has not reported its last steps, so some may be missing, also from its DerivedExitCode", r.ID())
		}
	}
	return ""
}

// RunningSteps returns the rows of the steps that run. As in Slurm, each job's script comes last.
func RunningSteps(jobs []Row) (rows []Row) {
	for _, job := range jobs {
		steps := slices.DeleteFunc(job.Steps(), func(step Row) bool { return step.State != Running })
		if len(steps) > 0 && steps[0].isBatch {
			steps = append(steps[1:], steps[0])
		}
		rows = append(rows, steps...)
	}
	return rows
}

func stepQueueFields() []field[Row] {
	fields := []field[Row]{
		{'i', "stepid", "STEPID", withStep((*Row).ID)},
		{'A', "numtasks", "TASKS", (*Row).stepTasks},
		{'j', "stepname", "NAME", (*Row).stepName},
		{'l', "timelimit", "TIME_LIMIT", func(r *Row) string { return limitText(r.stepLimit(), shortTime, "UNLIMITED") }},
		{0, "jobid", "JOBID", (*Row).queueID},
		{0, "stepstate", "STATE", constant[Row](Running)},
		{0, "nodes", "NODELIST", (*Row).nodeList},
	}
	for _, f := range queueFields() {
		if slices.Contains([]byte("FKPuUMSN"), f.letter) {
			fields = append(fields, f)
		}
	}
	return fields
}

// WriteStepQueue prints the rows of steps as squeue --steps does.
func WriteStepQueue(out io.Writer, options Options, steps []Row) error {
	columns, err := chooseColumns(options, stepQueueFormat, stepQueueFields())
	if err != nil {
		return err
	}
	if options.Has("long") && !options.Has("noheader") {
		fmt.Fprintln(out, time.Now().Format(dateLayout))
	}
	return writeTable(out, columns, steps, !options.Has("noheader"))
}

// DescribeStep returns the row of a step as scontrol show step does, in lines.
func (r *Row) DescribeStep() []string {
	return []string{
		printable(fmt.Sprintf("StepId=%s.%s UserId=%s StartTime=%s TimeLimit=%s", r.ID(), r.stepID(), cmp.Or(r.variable("JOB_UID", ""), r.User()), timeText(r.start(), "Unknown"),
			limitText(r.stepLimit(), longTime, "UNLIMITED"))),
		printable(fmt.Sprintf("State=%s Partition=%s NodeList=%s", r.State, r.partition(), r.nodeList())),
		printable(fmt.Sprintf("Nodes=%d CPUs=%d Tasks=%s Name=%s Network=(null)", r.size(), r.cpus(), r.stepTasks(), r.stepName())),
		"TRES=" + r.tres(),
	}
}
