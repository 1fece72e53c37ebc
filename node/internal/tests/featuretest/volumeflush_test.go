package featuretest

import (
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
)

func TestVolumeReaderSeesWhatAWorkspaceHasJustWritten(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	n := volumeNode(t)
	c, ctx := n.Admin, t.Context()
	workspaceCreate(t, c, client.WorkspaceRequest{Name: "dev", Spec: new(volumeSpec("rw"))})
	write := func(text string) { workspaceExpect(t, c, "dev", "printf "+text+" >/data/f", "") }

	write("first")
	blobRun(t, c, "grep first /data/f", volumeSpec("ro"), "succeeded")
	before := accessMust(c.Volume(ctx, "data"))(t).Version
	blobRun(t, c, "grep first /data/f", volumeSpec("ro"), "succeeded")
	if after := accessMust(c.Volume(ctx, "data"))(t).Version; after != before {
		t.Errorf("a reader made version %d of an unchanged version %d", after, before)
	}

	write("second")
	blobRun(t, n.Client(t, n.Token(t, "operator")), "grep second /data/f", volumeSpec("ro"), "succeeded")

	write("third")
	workspaceCreate(t, c, client.WorkspaceRequest{Name: "reader", Spec: new(volumeSpec("ro"))})
	workspaceExpect(t, c, "reader", "cat /data/f", "third")

	step := client.StepSpec{TaskSpec: volumeSpec("ro"), Reusable: new(true)}
	step.Command = []string{"cat", "/data/f"}
	reused := func() int {
		job := accessMust(c.SubmitJob(ctx, client.JobSpec{Name: "read", Reuse: "all", Steps: []client.StepSpec{step}}))(t)
		return accessMust(c.WaitJob(ctx, job.ID, nil))(t).Tasks.Reused
	}
	reused()
	if reused() != 1 {
		t.Error("the reader of an unchanged volume ran again")
	}
	write("fourth")
	if reused() != 0 {
		t.Error("the reader of a changed volume was reused")
	}
}
