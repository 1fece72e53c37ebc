package featuretest

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/node"
	"holdfast/node/nodetest"
)

// fillDisk takes all but some bytes of a small file system.
func fillDisk(t *testing.T, dir string, leave int64) (free func()) {
	t.Helper()
	var fs unix.Statfs_t
	secretOK(t, unix.Statfs(dir, &fs))
	f := accessMust(os.CreateTemp(dir, "fill"))(t)
	defer f.Close()
	secretOK(t, unix.Fallocate(int(f.Fd()), 0, 0, int64(fs.Bavail)*fs.Bsize-leave))
	return func() {
		// A process that another test has just forked may have the file open, and would keep its space.
		secretOK(t, os.Truncate(f.Name(), 0))
		secretOK(t, os.Remove(f.Name()))
	}
}

// onOwnDisk gives a server a disk that fillDisk may fill.
func onOwnDisk(t *testing.T) func(*node.Config) {
	return func(c *node.Config) {
		dir := c.Data
		secretOK(t, os.MkdirAll(dir, 0o700))
		secretOK(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=256m,mode=700"))
		t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	}
}

// guards P16
func TestWorkerWithASmallDisk(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	server := secretCluster(t, 1)[0]
	worker := nodetest.StartWorker(t, server, func(c *node.Config) {
		dir := c.Data
		secretOK(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=64m,mode=700"))
		t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	})
	ctx, admin, dir := t.Context(), server.Admin, worker.Config.Data
	awaitWorker := func(holds func(*client.Node) bool) {
		t.Helper()
		nodetest.Eventually(t, func() error {
			n, err := admin.Node(ctx, worker.ID())
			if err == nil && !holds(n) {
				err = fmt.Errorf("the worker is %+v", n)
			}
			return err
		})
	}
	expectWait := func(spec client.TaskSpec, why string) string {
		t.Helper()
		spec.Command, spec.Constraints = []string{"true"}, nodetest.OnWorkers()
		id := accessMust(admin.Submit(ctx, spec))(t).ID
		if task := accessMust(admin.Get(ctx, id))(t); task.State != "queued" || !strings.Contains(task.Waiting, why) {
			t.Fatalf("task %s, waiting for %q, want %q", task.State, task.Waiting, why)
		}
		return id
	}
	awaitWorker(func(n *client.Node) bool { return n.DiskBytes == 64<<20 && !n.LowDisk })

	expectWait(client.TaskSpec{DiskBytes: 100 << 20}, "of disk, the task wants 100 MiB")
	for range 2 {
		if task := blobRun(t, admin, "true", client.TaskSpec{DiskBytes: 100 << 20}, "succeeded"); task.Node != server.ID() || task.Attempt != 1 {
			t.Errorf("attempt %d ran on %s, which lacks the space", task.Attempt, task.Node)
		}
	}

	in, _ := blobUpload(t, admin, blobData(21, 1<<20))
	blobRun(t, admin, "true", client.TaskSpec{Constraints: nodetest.OnWorkers(), Inputs: []client.Input{{Name: "in", Blob: in.Digest}}}, "succeeded")
	if len(blobFiles(worker, "blob-cache")) != 1 {
		t.Fatal("the input is not cached")
	}
	free := fillDisk(t, dir, 1<<20)
	awaitWorker(func(n *client.Node) bool { return n.NoTasks == "its disk is full" && n.LowDisk })
	if cached := blobFiles(worker, "blob-cache"); len(cached) > 0 {
		t.Errorf("a full disk still caches %v", cached)
	}
	awaitAlertOn(t, server, "disk.low")
	waiting := expectWait(client.TaskSpec{}, "has a full disk")
	free()
	if task := accessMust(admin.Wait(ctx, waiting))(t); task.State != "succeeded" {
		t.Errorf("with space again: %+v", task.Result)
	}

	last := blobRun(t, admin, "seq 5000", client.TaskSpec{Constraints: nodetest.OnWorkers()}, "succeeded")
	secretOK(t, admin.RemoveNode(ctx, worker.ID()))
	if log, err := blobRead(admin.Output(ctx, last.ID, client.OutputOptions{})); err != nil || int64(len(log)) != last.Result.StdoutBytes {
		t.Errorf("%d bytes are left of the removed worker's last log: %v", len(log), err)
	}
}

func TestTaskRunsAgainIfAFullDiskHasCutItsLog(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("mounting a small disk needs root")
	}
	server := nodetest.Start(t, 1)[0]
	worker := nodetest.StartWorker(t, server, onOwnDisk(t))
	ctx, c := t.Context(), server.Admin
	// seq writes more than the pipe and the node's buffers hold, so the disk has refused some once it has exited.
	const script = `echo first; step() { until [ -e /tmp/$1 ] || [ $HOLDFAST_ATTEMPT != 1 ]; do sleep 0.05; done; }
		step full; seq 1000000; touch /tmp/written; step free`
	id := accessMust(c.Submit(ctx, client.TaskSpec{Command: []string{"sh", "-c", script}, Constraints: nodetest.OnWorkers()}))(t).ID
	inTask := func(command ...string) {
		t.Helper()
		nodetest.Eventually(t, func() error {
			result, err := c.Exec(ctx, id, client.ExecRequest{Command: command}, nil)
			if err == nil && result.ExitCode != 0 {
				err = fmt.Errorf("%v: %+v", command, result)
			}
			return err
		})
	}
	inTask("true")
	free := fillDisk(t, worker.Config.Data, 1<<20)
	inTask("touch", "/tmp/full")
	inTask("test", "-e", "/tmp/written")
	free()
	_, _ = c.Exec(ctx, id, client.ExecRequest{Command: []string{"touch", "/tmp/free"}}, nil) // the task may end before the response

	task := accessMust(c.Wait(ctx, id))(t)
	log := accessMust(blobRead(c.Output(ctx, id, client.OutputOptions{})))(t)
	if lines := bytes.Count(log, []byte("\n")); task.State != "succeeded" || task.Lost != 1 || lines != 1_000_001 {
		t.Errorf("it has %s after %d losses, with %d lines: %s", task.State, task.Lost, lines, task.Result.Message)
	}
}

// guards P16
func TestShortTaskWaitsForAServersFullDisk(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("mounting a small disk needs root")
	}
	n := nodetest.Start(t, 1, onOwnDisk(t))[0]
	nodetest.StartWorker(t, n)
	ctx, c := t.Context(), n.Admin
	free := fillDisk(t, n.Config.Data, 6<<20)

	spec := client.TaskSpec{Command: []string{"sh", "-c", "echo whole >out"}, Outputs: []string{"out"}, Constraints: nodetest.OnWorkers()}
	id := accessMust(c.Submit(ctx, spec))(t).ID
	nodetest.Eventually(t, func() error {
		task := accessMust(c.Get(ctx, id))(t)
		if task.Terminal() {
			t.Fatalf("the task has %s on a full disk: %s", task.State, task.Result.Message)
		}
		_, rest, _ := strings.Cut(task.Waiting, "kept until ")
		date, _, _ := strings.Cut(rest, ",")
		if until, err := time.Parse("2006-01-02 15:04 MST", date); err != nil || time.Until(until) < 30*time.Minute {
			return fmt.Errorf("it waits for %q", task.Waiting)
		}
		return nil
	})
	free()
	if task := accessMust(c.Wait(ctx, id))(t); task.State != "succeeded" {
		t.Errorf("with space again: %+v", task.Result)
	}
}
