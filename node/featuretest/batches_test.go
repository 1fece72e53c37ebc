package featuretest

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/node/nodetest"
)

// A batch is cancelled in the middle, and its retry still finds the bundle of its inputs.
func TestBatchOfBundledInputsOnAWorker(t *testing.T) {
	t.Parallel()
	n := secretCluster(t, 1)[0]
	nodetest.StartWorker(t, n)
	ctx, c, dir := t.Context(), n.Admin, t.TempDir()
	const items, stuck = 10, 4
	step := client.StepSpec{Batch: items, MaxParallel: 1}
	step.Constraints = nodetest.OnWorkers()
	step.Command = []string{"sh", "-ec", fmt.Sprintf(`test "$(cat *)" = $HOLDFAST_ARRAY_INDEX; test $HOLDFAST_TASK_ID != t%d || sleep 600`, stuck)}
	for i := range items {
		name := fmt.Sprint(i + 1)
		secretOK(t, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o644))
		step.Items = append(step.Items, client.Item{Line: name, Inputs: []client.Input{{Path: name}}})
	}
	spec := client.JobSpec{Steps: []client.StepSpec{step}}
	secretOK(t, c.UploadJobInputs(ctx, client.UploadOptions{Dir: dir}, &spec))
	job, err := c.SubmitJob(ctx, spec)
	secretOK(t, err)

	for _, bad := range []client.BlobPart{{Size: 100}, {Offset: 1}, {Offset: -1, Size: 1}, {Offset: math.MaxInt64, Size: 1}} {
		step.Items[0].Inputs[0].Part = bad
		if _, err := c.SubmitJob(ctx, spec); !client.IsInvalid(err) {
			t.Errorf("the part %+v: %v", bad, err)
		}
	}

	nodetest.Eventually(t, func() error {
		j, err := c.Job(ctx, job.ID)
		if err == nil && j.Tasks != (client.JobCounts{Total: items, Succeeded: stuck - 1, Running: 1, Pending: items - stuck}) {
			err = fmt.Errorf("%+v", j.Tasks)
		}
		return err
	})
	_, err = c.CancelJob(ctx, job.ID)
	secretOK(t, err)
	_, err = c.PruneStorage(ctx, time.Nanosecond)
	secretOK(t, err)
	_, err = c.RetryJob(ctx, job.ID)
	secretOK(t, err)
	awaitInputJob(t, c, job.ID)
}
