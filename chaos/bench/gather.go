package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"holdfast/client"
)

// gather times a step whose inputs are the outputs of an array, which another worker has written.
func (t *transferBench) gather(ctx context.Context) error {
	const outputs, outputBytes, delay = 100, 4096, 100 * time.Millisecond
	cl := t.load.Client
	run := func(step client.StepSpec, worker int, script string) (*client.Job, error) {
		step.Command, step.Constraints = []string{"sh", "-ec", script}, t.load.OnWorker(worker)
		j, err := cl.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{step}})
		if err == nil {
			j, err = cl.WaitJob(ctx, j.ID, nil)
		}
		if err == nil && j.State != "succeeded" {
			err = fmt.Errorf("job %s %s: %s", j.ID, j.State, j.Steps[0].Reason)
		}
		return j, err
	}
	array := client.StepSpec{Array: fmt.Sprint("1-", outputs), TaskSpec: client.TaskSpec{Name: "write", Outputs: []string{"out"}}}
	written, err := run(array, 0, fmt.Sprintf("head -c %d /dev/urandom >out", outputBytes))
	if err != nil {
		return err
	}
	delayed := t.lab.DelayBucket(delay)
	defer delayed.Remove()
	began := time.Now()
	gathered, err := run(client.StepSpec{InputsFrom: []string{written.ID}}, 1, "cat write/*/out | wc -c")
	took := time.Since(began)
	if err != nil {
		return err
	}
	task, err := cl.Get(ctx, gathered.Steps[0].Task)
	if err != nil {
		return err
	}
	if strings.TrimSpace(task.Result.Tail) != fmt.Sprint(outputs*outputBytes) || delayed.Struck() == 0 {
		return fmt.Errorf("the step got %q bytes, in %d requests to the bucket", task.Result.Tail, delayed.Struck())
	}
	t.report("time", t.row.what, "s", took.Seconds(), t.row.target)
	return nil
}
