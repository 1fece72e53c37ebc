package workload

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

const (
	// appendersNamespace keeps Appenders out of the recorded history.
	appendersNamespace = "chaos-appenders"
	appendersDone      = "appenders-done"
)

// appendUntilDone writes lines of an attempt's number and a word. Appends to one file have one order.
const appendUntilDone = `note() { echo "$HOLDFAST_ATTEMPT $1" >>"/ledger/appended-$HOLDFAST_TASK_ID" || exit 9; }
note start
until [ -e /ledger/` + appendersDone + ` ]; do note work; sleep 0.2; done
note end
`

// Appenders are jobs that append to a shared directory until Finish. Every other one is a Slurm
// job, which must outlast the faults. So those may last up to five minutes, and end no node's process.
type Appenders struct {
	cl     *client.Client
	ledger *Ledger
	jobs   []string
}

func isSlurmAppender(i int) bool { return i%2 == 0 }

// StartAppenders submits so many jobs. Like NewDeviceTasks, it is only for throwaway clusters.
func StartAppenders(ctx context.Context, cfg Config, count int) (*Appenders, error) {
	cl, err := cfg.newTenant(ctx, appendersNamespace)
	if err != nil {
		return nil, err
	}
	a := &Appenders{cl: cl, ledger: cfg.Ledger}
	for i := range count {
		spec := client.TaskSpec{
			Command:   []string{"/bin/sh", "-c", appendUntilDone},
			Resources: client.Resources{CPUMillis: 50, MemoryBytes: 32 << 20, PIDs: 16},
			Mounts:    a.ledger.grant(),
			Placement: "spread",
		}
		if isSlurmAppender(i) {
			spec.Labels = map[string]string{"slurm.partition": "batch"}
		}
		job, err := cl.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{{TaskSpec: spec}}})
		if err != nil {
			cl.Close()
			return nil, fmt.Errorf("submit a job that appends: %w", err)
		}
		a.jobs = append(a.jobs, job.ID)
	}
	return a, nil
}

// Close ends the connections to the cluster.
func (a *Appenders) Close() { a.cl.Close() }

// Finish tells the jobs to end. Until they do, the status names those that have lost several attempts.
func (a *Appenders) Finish() error {
	return os.WriteFile(filepath.Join(a.ledger.dir, appendersDone), nil, 0o644)
}

// AppendResult is what became of Appenders.
type AppendResult struct {
	Jobs, Restarted int
	Violations      []string
}

// Verify lets the jobs end, and compares what they wrote with what the cluster reports. An error means that it could not.
func (a *Appenders) Verify(ctx context.Context) (result AppendResult, _ error) {
	ctx, cancel := context.WithTimeout(ctx, deviceTimeout)
	defer cancel()
	if err := a.Finish(); err != nil {
		return result, err
	}
	for i, job := range a.jobs {
		var task *client.Task
		var named bool
		err := cluster.Until(ctx, "job "+job, func(ctx context.Context) (err error) {
			if task, err = a.awaitTask(ctx, job); err == nil {
				named, err = a.namedAsRestarted(ctx, job)
			}
			return err
		})
		if err != nil {
			return result, err
		}
		text, err := os.ReadFile(filepath.Join(a.ledger.dir, "appended-"+task.ID))
		if err != nil {
			return result, err
		}
		starts, faults := judgeAppends(string(text), task)
		result.Jobs++
		if starts > 1 {
			result.Restarted++
		}
		if starts > 1 && isSlurmAppender(i) {
			faults = append(faults, "is a Slurm job, and did not outlast the outage")
		}
		stillNews := time.Since(task.SubmittedAt) < 10*time.Minute
		if starts > 1 && stillNews && !named {
			faults = append(faults, "started again, and the status does not say so")
		}
		for _, fault := range faults {
			result.Violations = append(result.Violations, "job "+job+" "+fault)
		}
	}
	return result, nil
}

func (a *Appenders) awaitTask(ctx context.Context, job string) (*client.Task, error) {
	for task, err := range a.cl.JobTasks(ctx, job) {
		if err != nil {
			return nil, err
		}
		return a.cl.Wait(ctx, task.ID)
	}
	return nil, fmt.Errorf("job %s has no task", job)
}

func (a *Appenders) namedAsRestarted(ctx context.Context, job string) (bool, error) {
	status, err := a.cl.Cluster(ctx)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(status.Problems, func(p client.ClusterProblem) bool {
		return p.Code == "jobs_restarted" && slices.Contains(p.Subjects, appendersNamespace+"/"+job)
	}), nil
}

// judgeAppends reads what appendUntilDone wrote for a task that has ended.
func judgeAppends(text string, task *client.Task) (starts int, faults []string) {
	latest := 0
	for line := range strings.Lines(text) {
		var attempt int
		var word string
		if _, err := fmt.Sscan(line, &attempt, &word); err != nil {
			return starts, []string{fmt.Sprintf("wrote the damaged line %q", line)}
		}
		if attempt < latest || attempt == latest && word == "start" {
			return starts, []string{fmt.Sprintf("overlaps: attempt %d wrote %q after attempt %d had begun", attempt, word, latest)}
		}
		latest = attempt
		if word == "start" {
			starts++
		}
	}
	if starts > task.Lost+1 {
		faults = append(faults, fmt.Sprintf("started %d times after %d reported losses", starts, task.Lost))
	}
	if task.State != "succeeded" || !strings.HasSuffix(text, fmt.Sprintf("\n%d end\n", task.Attempt)) {
		faults = append(faults, fmt.Sprintf("is %s, and should have run to its end in attempt %d", task.State, task.Attempt))
	}
	return starts, faults
}
