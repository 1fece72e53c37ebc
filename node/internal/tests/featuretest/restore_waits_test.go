package featuretest

import (
	"errors"
	"os"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/backup"
	"holdfast/node"
	"holdfast/node/nodetest"
)

// guards P15
func TestRestoredWorkWaitsForContentOutsideItsSpec(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("running tasks needs root")
	}
	n := nodetest.Start(t, 1, func(c *node.Config) { c.FinishedKept = 6 })[0]
	ctx, c := t.Context(), n.Admin
	archived := blobRun(t, c, "seq 50000 >out", client.TaskSpec{Name: "early", Outputs: []string{"out"}}, "succeeded")
	nodetest.Eventually(t, func() error {
		resultsJob(t, c, resultsFlood(70), "failed")
		if page := accessMust(c.ListPage(ctx, client.ListFilter{Name: "early"}))(t); len(page.Tasks) > 0 {
			return errors.New("the task is not archived")
		}
		return nil
	})
	accessMust(c.CreateWorkspace(ctx, client.WorkspaceRequest{Name: "dev"}))(t)
	accessMust(c.ExecWorkspace(ctx, "dev", client.ExecRequest{Command: []string{"sh", "-c", "echo draft >notes"}}, nil))(t)
	accessMust(c.StopWorkspace(ctx, "dev"))(t)

	logged := blobRun(t, c, "seq 50000", client.TaskSpec{}, "succeeded")
	later := []client.Constraint{{Key: "site", Op: "exists"}}
	reader := accessMust(c.Submit(ctx, client.TaskSpec{
		Command: []string{"tail", "-n1", "from/out"}, Inputs: []client.Input{{Name: "from", Task: archived.ID}}, Constraints: later,
	}))(t)
	queued := map[string]string{reader.ID: "50000\n"}
	var arrays []string
	plum, _ := blobUpload(t, c, []byte("plum\n"))
	for want, step := range map[string]client.StepSpec{
		"pear\n": {Lines: []string{"pear"}, TaskSpec: client.TaskSpec{Command: []string{"printenv", "HOLDFAST_ARRAY_LINE"}}},
		"plum\n": {
			Items:    []client.Item{{Inputs: []client.Input{{Name: "own", Blob: plum.Digest}}}},
			TaskSpec: client.TaskSpec{Command: []string{"cat", "own"}},
		},
	} {
		step.Constraints = later
		array := accessMust(c.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{step}}))(t)
		arrays = append(arrays, array.ID)
		nodetest.Eventually(t, func() error {
			for task, err := range c.JobTasks(ctx, array.ID) {
				secretOK(t, err)
				if task.ID != "" {
					queued[task.ID] = want
					return nil
				}
			}
			return errors.New("the array has no task")
		})
	}
	nodetest.Eventually(t, func() error {
		if files, _ := secretHost(n).State.FilesOf("default", accessMust(fsm.ParseTaskID(logged.ID))(t)); files.Logs == "" {
			return errors.New("the log is not stored")
		}
		return nil
	})
	_, key := backupKey(t)
	loc := backup.Directory(t.TempDir(), nil)
	accessMust(backup.Create(ctx, loc, key, c, backup.Options{}))(t)

	c = nodetest.Start(t, 1, func(c *node.Config) { c.Labels = map[string]string{"site": "new"} })[0].Admin
	b := backupLoad(t, loc, key)
	accessMust(c.SnapshotRestore(ctx, b.State))(t)
	accessMust(c.TakeOver(ctx))(t)
	accessMust(c.StartWorkspace(ctx, "dev", client.WorkspaceStart{}))(t)
	blobRun(t, c, "true", client.TaskSpec{}, "succeeded") // last in line
	for id := range queued {
		if task := accessMust(c.Get(ctx, id))(t); task.Attempt != 0 || !task.WaitingFor.Is(client.WaitRestore) || !strings.Contains(task.Waiting, "missing since a restore") {
			t.Errorf("without its content: %+v", task)
		}
	}
	if w := accessMust(c.Workspace(ctx, "dev"))(t); !w.WaitingFor.Is(client.WaitRestore) {
		t.Errorf("without its save: %+v", w)
	}
	for _, id := range arrays {
		if step := accessMust(c.Job(ctx, id))(t).Steps[0]; !step.WaitingFor.Is(client.WaitRestore) {
			t.Errorf("without its content: %+v", step)
		}
	}
	if _, err := blobRead(c.Output(ctx, logged.ID, client.OutputOptions{})); !client.IsNotFound(err) || !strings.Contains(err.Error(), "missing since a restore") {
		t.Errorf("without its log: %v", err)
	}
	backupRestoreContent(t, b, c)
	for id, want := range queued {
		workersExpect(t, c, id, want)
	}
}
