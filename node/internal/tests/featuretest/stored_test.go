package featuretest

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/backup"
	"holdfast/node"
	"holdfast/node/nodetest"
)

// storedThing is one kind of data that users store. docs/architecture.md has their table.
type storedThing struct {
	// check returns nil if the thing is there with all its content.
	check  func(c *client.Client) error
	delete func(c *client.Client) error
	runs   bool // check starts a sandbox
}

type storedThings map[string]storedThing

func storedMismatch(got []byte, want string, err error) error {
	if err == nil && !bytes.Contains(got, []byte(want)) {
		err = fmt.Errorf("%d bytes lack %.40q", len(got), want)
	}
	return err
}

// storedRun returns the output of a task.
func storedRun(t *testing.T, c *client.Client, spec client.TaskSpec) ([]byte, error) {
	task, err := c.Submit(t.Context(), spec)
	if err == nil {
		task, err = c.Wait(t.Context(), task.ID)
	}
	if err != nil {
		return nil, err
	}
	return blobRead(c.Output(t.Context(), task.ID, client.OutputOptions{}))
}

// storedResults runs a job, and waits until its log has been copied from its node.
func storedResults(t *testing.T, n *nodetest.Node, last int) (task string, thing storedThing) {
	ctx := t.Context()
	job := resultsJob(t, n.Admin, client.StepSpec{TaskSpec: client.TaskSpec{
		Command: []string{"sh", "-c", fmt.Sprintf("seq %d | tee out", last)}, Outputs: []string{"out"},
	}}, "succeeded")
	for element, err := range n.Admin.JobTasks(ctx, job.ID) {
		secretOK(t, err)
		task = element.ID
	}
	nodetest.Eventually(t, func() error {
		if files, _ := secretHost(n).State.FilesOf("default", accessMust(fsm.ParseTaskID(task))(t)); files.Logs == "" {
			return errors.New("the log is not stored")
		}
		return nil
	})
	end := fmt.Sprintf("\n%d\n", last)
	return task, storedThing{
		check: func(c *client.Client) error {
			if _, err := c.Get(ctx, task); err != nil {
				return err
			}
			log, err := blobRead(c.Output(ctx, task, client.OutputOptions{}))
			if err := storedMismatch(log, end, err); err != nil {
				return err
			}
			outputs, err := c.Outputs(ctx, task)
			if err != nil {
				return err
			}
			archive, err := blobRead(c.OpenBlob(ctx, outputs[task]))
			return storedMismatch(archive, end, err)
		},
		delete: func(c *client.Client) error { return c.DeleteJob(ctx, job.ID) },
	}
}

// storedWorkspace reads a file of a workspace, and leaves it stopped.
func storedWorkspace(t *testing.T, c *client.Client, name, want string) error {
	text, err := blobRead(c.ReadWorkspaceFile(t.Context(), name, "notes"))
	if err == nil {
		_, err = c.StopWorkspace(t.Context(), name)
	}
	return storedMismatch(text, want, err)
}

func storeEverything(t *testing.T, n *nodetest.Node) storedThings {
	ctx, c := t.Context(), n.Admin
	blobSetting(t, n, "rate_limit.files", 0)
	things := storedThings{}

	things["archived pack"] = storedPack(t, n)
	archived, thing := storedResults(t, n, 30000)
	things["archived task"] = thing
	nodetest.Eventually(t, func() error {
		resultsJob(t, c, resultsFlood(70), "failed")
		if _, kept := secretHost(n).State.Task(accessMust(fsm.ParseTaskID(archived))(t)); kept {
			return errors.New("the task is not archived")
		}
		return nil
	})
	_, things["result, log and output"] = storedResults(t, n, 20000)
	things["pack"] = storedPack(t, n)

	data := blobData(31, 100_000)
	upload, _ := blobUpload(t, c, data)
	things["upload"] = storedThing{check: func(c *client.Client) error {
		got, err := blobRead(c.OpenBlob(ctx, upload))
		return storedMismatch(got, string(data), err)
	}}

	var image bytes.Buffer
	secretOK(t, tarball.Write(name.MustParseReference("tool:1"), imageWithShell(t, runtime.GOARCH, "stored"), &image))
	accessMust(c.ImportImage(ctx, "tool:1", bytes.NewReader(image.Bytes()), nil))(t)
	things["image"] = storedThing{runs: true, check: func(c *client.Client) error {
		if images, err := c.Images(ctx); err != nil || len(images.Images) == 0 { // a task would ask a registry
			return errors.Join(err, errors.New("it is not listed"))
		}
		out, err := storedRun(t, c, client.TaskSpec{Command: []string{"echo $VERSION"}, Image: "tool:1"})
		return storedMismatch(out, "stored", err)
	}, delete: func(c *client.Client) error { return c.DeleteImage(ctx, "tool:1") }}

	secretSet(t, c, "password", "hunter2")
	things["secret"] = storedThing{runs: true, check: func(c *client.Client) error {
		out, err := storedRun(t, c, client.TaskSpec{Command: []string{"sh", "-c", "rev /run/secrets/password"}, UseSecrets: []client.SecretRef{{Name: "password"}}})
		return storedMismatch(out, "2retnuh", err)
	}, delete: func(c *client.Client) error { return c.DeleteSecret(ctx, "password") }}

	accessMust(c.CreateSchedule(ctx, client.ScheduleSpec{Name: "yearly", ScheduleRules: client.ScheduleRules{Cron: "@every 8760h"}, Job: client.JobSpec{
		Steps: []client.StepSpec{{TaskSpec: client.TaskSpec{Command: []string{"true"}}}},
	}}))(t)
	things["schedule"] = storedThing{check: func(c *client.Client) error {
		_, err := c.Schedule(ctx, "yearly")
		return err
	}, delete: func(c *client.Client) error { return c.DeleteSchedule(ctx, "yearly") }}

	accessMust(c.CreateVolume(ctx, client.VolumeRequest{Name: "data"}))(t)
	blobRun(t, c, "echo written >/data/notes", volumeSpec("rw"), "succeeded")
	things["volume"] = storedThing{check: func(c *client.Client) error {
		text, err := blobRead(c.ReadVolumeFile(ctx, "data", "notes"))
		return storedMismatch(text, "written", err)
	}, delete: func(c *client.Client) error { return c.DeleteVolume(ctx, "data") }}
	things["mounted volume"] = storedThing{runs: true, check: func(c *client.Client) error {
		spec := volumeSpec("rw")
		spec.Command = []string{"cat", "/data/notes"}
		out, err := storedRun(t, c, spec)
		return storedMismatch(out, "written", err)
	}}

	// A start can be assigned to a node that has just died, and then waits for this long.
	spec := &client.TaskSpec{LostAfter: client.Duration(10 * time.Second)}
	accessMust(c.CreateWorkspace(ctx, client.WorkspaceRequest{Name: "dev", Spec: spec}))(t)
	workspaceExpect(t, c, "dev", "echo named >notes", "")
	named := accessMust(c.CreateWorkspaceSave(ctx, "dev", client.WorkspaceSaveRequest{Name: "kept"}))(t)
	things["named save"] = storedThing{check: func(c *client.Client) error {
		if saves, err := c.WorkspaceSaves(ctx); err != nil || len(saves.Saves) == 0 {
			return errors.Join(err, errors.New("it is not listed"))
		}
		archive, err := blobRead(c.OpenBlob(ctx, client.Blob{Namespace: "default", Digest: named.Digest, Size: named.Size}))
		return storedMismatch(archive, "named\n", err)
	}, delete: func(c *client.Client) error { return c.DeleteWorkspaceSave(ctx, "kept") }}
	workspaceExpect(t, c, "dev", "echo latest >notes", "")
	things["workspace"] = storedThing{
		runs:   true,
		check:  func(c *client.Client) error { return storedWorkspace(t, c, "dev", "latest\n") },
		delete: func(c *client.Client) error { return c.DeleteWorkspace(ctx, "dev") },
	}
	return things
}

func (things storedThings) check(t *testing.T, c *client.Client) {
	t.Helper()
	for name, thing := range things {
		if err := thing.check(c); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// storedAudit requires an action in a node's own audit log.
func storedAudit(t *testing.T, n *nodetest.Node, action string) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(n.Config.Data, "audit", "*"))
	if !slices.ContainsFunc(files, func(file string) bool {
		text, _ := os.ReadFile(file)
		return strings.Contains(string(text), `"`+action+`"`)
	}) {
		t.Errorf("the audit log of %s lacks %s", n.Config.Name, action)
	}
}

const storedFinishedKept = 20

func storedArchivesEarly(c *node.Config) { c.FinishedKept = storedFinishedKept }

// guards P13, P15, P17
func TestStoredData(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("running tasks needs root")
	}
	ctx := t.Context()
	nodes := nodetest.Start(t, 3, storedArchivesEarly)
	first, other := nodes[0], nodes[1]
	for _, n := range nodes[1:] { // so that all work leaves its files on the node that is lost
		accessMust(first.Admin.Drain(ctx, n.ID(), client.DrainRequest{Drain: true}))(t)
	}
	things := storeEverything(t, first)

	t.Log("a restart, while the workspace has unsaved changes")
	first.Restart(t)
	things.check(t, first.Admin)

	t.Log("a lost node")
	accessMust(first.Admin.Drain(ctx, other.ID(), client.DrainRequest{}))(t)
	first.Stop(t)
	things.check(t, other.Admin)

	t.Log("its removal")
	secretOK(t, other.Admin.RemoveNodeAndWait(ctx, first.ID(), client.RemoveOptions{}))
	things.check(t, other.Admin)
	storedAudit(t, first, "create-workspace")

	t.Log("a restore into a new cluster")
	_, key := backupKey(t)
	location := backup.Directory(t.TempDir(), nil)
	accessMust(backup.Create(ctx, location, key, other.Admin, backup.Options{}))(t)
	restored := nodetest.Start(t, 1, storedArchivesEarly)[0]
	restored.Token(t, "viewer")
	b := backupLoad(t, location, key)
	accessMust(restored.Admin.SnapshotRestore(ctx, b.State))(t)
	backupRestoreContent(t, b, restored.Admin)
	takeOver(t, restored)
	things.check(t, restored.Admin)
	storedAudit(t, restored, "create-token") // from before the restore

	t.Log("deletion")
	resultsAwaitListed(t, restored.Admin, storedFinishedKept) // what is archived after the pruning stays
	for name, thing := range things {
		if thing.delete != nil {
			if err := thing.delete(restored.Admin); err != nil {
				t.Errorf("delete %s: %v", name, err)
			}
		}
	}
	accessMust(restored.Admin.PruneStorage(ctx, time.Nanosecond))(t)
	blobAwaitFiles(t, restored, 0)
	for name, thing := range things {
		if thing.check(restored.Admin) == nil {
			t.Errorf("%s is still there", name)
		}
	}
	nodetest.Eventually(t, func() error {
		return filepath.WalkDir(filepath.Join(restored.Config.Data, "workspaces"), func(path string, entry fs.DirEntry, _ error) error {
			if entry != nil && !entry.IsDir() {
				return fmt.Errorf("%s outlives its workspace", path)
			}
			return nil
		})
	})
}

// guards P16, P17
func TestStoredDataOnAFullDisk(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("running tasks needs root")
	}
	n := nodetest.Start(t, 1, storedArchivesEarly, onOwnDisk(t))[0]
	ctx, c := t.Context(), n.Admin
	things := storeEverything(t, n)

	free := fillDisk(t, n.Config.Data, 6<<20)
	early := accessMust(c.Submit(ctx, client.TaskSpec{Command: []string{"echo", "whole"}}))(t) // before the leader knows
	nodetest.Eventually(t, func() error {
		task := accessMust(c.Get(ctx, early.ID))(t)
		if task.State == "succeeded" {
			t.Fatalf("a task ran on a full disk: %s", task.Result.Message)
		}
		return storedMismatch([]byte(task.Waiting), "has a full disk", nil)
	})
	if _, err := c.Upload(ctx, nil, blob.Bytes(blobData(32, 3<<20))); err == nil {
		t.Error("a full disk took an upload")
	}
	for name, thing := range things {
		if thing.runs {
			continue // a full node takes no tasks
		}
		if err := thing.check(c); err != nil {
			t.Errorf("%s, while the disk is full: %v", name, err)
		}
	}
	free()
	things.check(t, c)
	accessMust(c.Wait(ctx, early.ID))(t)
	log, err := blobRead(c.Output(ctx, early.ID, client.OutputOptions{}))
	secretOK(t, storedMismatch(log, "whole", err))
}
