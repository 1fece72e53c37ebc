package featuretest

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
)

// guards P7: each task finds only its own input, although every third also leaves a file in /tmp.
func TestArrayUsesCleanSandboxesAgain(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	n := secretCluster(t, 1)[0]
	ctx, c, dir := t.Context(), n.Admin, t.TempDir()
	const script = `i=$HOLDFAST_ARRAY_LINE; test "$(find /work /tmp -mindepth 1)" = /work/$i; test $(stat -c %a /work) = 700
		echo more >>$i; cp $i out; mkdir left; chmod 755 /work; test $((i % 3)) != 0 || touch /tmp/left`
	reuses := func() string {
		_, metrics := n.Do(t, http.MethodGet, "/metrics", n.AdminToken, "")
		return regexp.MustCompile(`holdfast_sandbox_starts_total\{kind="reused"\} \d+`).FindString(metrics)
	}
	for _, step := range []client.StepSpec{{Batch: 1}, {}, {Key: client.Key{"name"}}} {
		step.MaxParallel = 1
		step.Command, step.Outputs = []string{"sh", "-ec", script}, []string{"out"}
		for i := range 12 {
			name := fmt.Sprint(i + 1)
			secretOK(t, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o644))
			step.Items = append(step.Items, client.Item{Line: name, Inputs: []client.Input{{Path: name}}})
		}
		spec := client.JobSpec{Steps: []client.StepSpec{step}}
		secretOK(t, c.UploadJobInputs(ctx, client.UploadOptions{Dir: dir}, &spec))
		before := reuses()
		job, err := c.SubmitJob(ctx, spec)
		secretOK(t, err)
		awaitInputJob(t, c, job.ID)

		reused := reuses() != before
		if reused != (step.Batch == 0) {
			t.Errorf("with batch %d and key %q, sandboxes are used again: %t", step.Batch, step.Key, reused)
		}
	}
}
