package featuretest

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/nodetest"
)

// Only early tasks can put more outputs into one pack than run at a time. On a busy machine, they may not prove short.
func TestShortTasksSharePacksWithoutABatch(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	n := secretCluster(t, 1)[0]
	ctx := t.Context()
	node, _ := secretHost(n).State.Node(fsm.NodeID(secretHost(n).NodeID))
	step := client.StepSpec{Name: "a", Array: "1-80"}
	step.Resources.CPUMillis = int(node.CPUMillis) / 2
	step.Command, step.Outputs = []string{"sh", "-c", `echo $HOLDFAST_TASK_ID $HOLDFAST_ATTEMPT | tee out`}, []string{"out"}
	nodetest.Eventually(t, func() error {
		job := resultsJob(t, n.Admin, step, "succeeded").ID
		packs := map[string]int{"": 0}
		for task, err := range n.Admin.JobOutputs(ctx, job, "a") {
			secretOK(t, err)
			if b, _ := fsm.Blobs.Get(secretHost(n).State, "default/"+task.Outputs.Digest); b.Pack != "" {
				packs[b.Pack]++
			}
			log, err := n.Admin.Output(ctx, task.ID, client.OutputOptions{})
			secretOK(t, err)
			text, _ := io.ReadAll(log)
			log.Close()
			if string(text) != task.ID+" 1\n" {
				t.Fatalf("%s has printed %q", task.ID, text)
			}
		}
		if largest := slices.Max(slices.Collect(maps.Values(packs))); largest < 5 {
			return fmt.Errorf("the largest pack has %d outputs", largest)
		}
		return nil
	})
}
