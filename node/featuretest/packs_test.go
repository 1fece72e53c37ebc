package featuretest

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/nodetest"
)

const packedItems = 30

// packedStep runs a script for each item, in one batch on a worker.
func packedStep(name, script string) client.StepSpec {
	step := client.StepSpec{Batch: packedItems, MaxParallel: 1}
	step.Name = name
	for i := range packedItems {
		step.Lines = append(step.Lines, fmt.Sprintf("<item %d>", i))
	}
	step.Constraints = nodetest.OnWorkers()
	step.Command = []string{"sh", "-ec", script}
	step.Outputs = []string{name}
	return step
}

func outputsOfStep(t *testing.T, c *client.Client, job, step string) (list []client.Blob) {
	t.Helper()
	for task, err := range c.JobOutputs(t.Context(), job, step) {
		secretOK(t, err)
		if task.Outputs != nil {
			list = append(list, *task.Outputs)
		}
	}
	return list
}

//test:cluster
func TestPackedOutputsAreOrdinaryBlobs(t *testing.T) {
	t.Parallel()
	n := secretCluster(t, 1)[0]
	nodetest.StartWorker(t, n)
	ctx, c := t.Context(), n.Admin
	first := packedStep("first", `echo "$HOLDFAST_ARRAY_LINE" >first`)
	first.TemporaryOutputs = true
	second := packedStep("second", `test "$(cat *)" = "$HOLDFAST_ARRAY_LINE"; cp first second`)
	second.AfterEach = []string{"first"}
	second.InputsFrom = []string{"first"}
	gather := client.StepSpec{InputsFrom: []string{"second"}}
	gather.Name = "gather"
	gather.Constraints = nodetest.OnWorkers()
	gather.Command = []string{"sh", "-ec", fmt.Sprintf("test $(sort -u second/*/second | wc -l) = %d", packedItems)}
	job := accessMust(c.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{first, second, gather}}))(t)
	awaitInputJob(t, c, job.ID)
	if left := outputsOfStep(t, c, job.ID, "first"); len(left) > 0 {
		t.Errorf("%d temporary outputs are left", len(left))
	}

	list := outputsOfStep(t, c, job.ID, "second")
	contents := accessMust(c.ReadBlobs(ctx, list))(t)
	for i := range packedItems {
		content := contents[list[i].Digest]
		own := bytes.Contains(content, []byte(second.Lines[i])) && bytes.Count(content, []byte("<item")) == 1
		if !own || blob.ChunkOf(content).Digest != list[i].Digest {
			t.Errorf("item %d: %q", i, bytes.ReplaceAll(content, []byte{0}, nil))
		}
	}
	state := secretHost(n).State
	isPacked := func(b fsm.Blob) bool { return b.Pack != "" }
	if !slices.ContainsFunc(fsm.Blobs.List(state, ""), isPacked) {
		t.Error("nothing was packed")
	}

	unknown := client.Blob{Digest: strings.Repeat("a", 64), Size: 1}
	understated := client.Blob{Digest: list[1].Digest, Size: 1}
	if got := accessMust(c.ReadBlobs(ctx, []client.Blob{unknown, list[0], understated}))(t); len(got) != 1 {
		t.Errorf("got %d blobs, want the one that exists with its size", len(got))
	}
	if _, err := c.ReadBlobs(ctx, []client.Blob{{Digest: unknown.Digest, Size: 1 << 20}}); !client.IsInvalid(err) {
		t.Errorf("a large blob: %v", err)
	}

	secretOK(t, c.DeleteJob(ctx, job.ID))
	if got := accessMust(c.ReadBlobs(ctx, list))(t); len(got) > 0 {
		t.Errorf("%d outputs of a deleted job are readable", len(got))
	}
	if used := fsm.BlobUsage(state, fsm.DefaultNamespace); used > 0 {
		t.Errorf("a deleted job keeps %d bytes: %+v", used, fsm.Blobs.List(state, ""))
	}
}

//test:cluster
func TestBatchWaitsForAFullQuota(t *testing.T) {
	t.Parallel()
	n := secretCluster(t, 1)[0]
	nodetest.StartWorker(t, n)
	ctx, c := t.Context(), n.Admin
	blobSetting(t, n, "storage.quota", "1MiB")
	step := packedStep("out", "head -c 50000 /dev/urandom >out")
	step.LostAfter = client.Duration(10 * time.Minute)
	job := accessMust(c.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{step}}))(t)
	var s client.JobStep
	nodetest.Eventually(t, func() error {
		s = accessMust(c.Job(ctx, job.ID))(t).Steps[0]
		if !strings.Contains(s.Reason, "quota") {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
	if stored := outputsOfStep(t, c, job.ID, "out"); s.Tasks.Succeeded > len(stored) {
		t.Errorf("%d tasks have succeeded with %d outputs", s.Tasks.Succeeded, len(stored))
	}
	blobSetting(t, n, "storage.quota", "10MiB")
	awaitInputJob(t, c, job.ID)
	for i := range packedItems {
		if task := taskOfJob(t, c, job.ID, i); task.Attempt != 1 {
			t.Errorf("%s ran %d times", task.ID, task.Attempt)
		}
	}
}
