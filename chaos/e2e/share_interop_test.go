//go:build interop

//interop:apt bindfs

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
	"holdfast/client"
)

// mountShare returns a FUSE mount with the file "data", and the process that serves it.
func mountShare(t *testing.T, ctx context.Context) (string, *os.Process) {
	backing, share := filepath.Join(scratch(t), "backing"), filepath.Join(scratch(t), "share")
	command(t, "mkdir", "-m", "755", backing, share)
	if err := os.WriteFile(filepath.Join(backing, "data"), []byte("text\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	server := exec.Command("bindfs", "-f", backing, share)
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait() // it was killed
		_ = unix.Unmount(share, unix.MNT_DETACH)
	})
	until(t, ctx, "the mount", func(context.Context) error {
		_, err := os.Stat(filepath.Join(share, "data"))
		return err
	})
	return share, server.Process
}

func TestInteropHungShare(t *testing.T) {
	suite.Mark(t, suite.Full)
	ctx := bounded(t)
	c := start(t, ctx, cluster.Options{Nodes: 1, Env: []string{"HOLDFAST_CPU_MILLIS=1000"}})
	share, server := mountShare(t, ctx)
	cl := dial(t, c)
	signal := func(s syscall.Signal) {
		if err := server.Signal(s); err != nil {
			t.Fatal(err)
		}
	}
	// Each wants the whole node.
	whole := func(script string, mounts ...client.Mount) client.TaskSpec {
		spec := shell("", script)
		spec.Resources.CPUMillis, spec.Mounts = 1000, mounts
		spec.Timeouts.Grace = client.Duration(100 * time.Millisecond)
		return spec
	}
	mount := client.Mount{Source: share, Target: "/share"}
	namesShare := func(task *client.Task) bool { return strings.Contains(task.Waiting, share+" does not respond") }
	// A process that has a file open cannot even die: closing it asks the server.
	hangWithOpenFile := func(script string) string {
		id := submit(t, ctx, cl, whole(script, mount)).ID
		reach(t, ctx, cl, id, "running", running)
		out, err := cl.Output(ctx, id, client.OutputOptions{Follow: true})
		if err == nil {
			_, err = out.Read(make([]byte, 1))
			out.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
		signal(syscall.SIGSTOP)
		reach(t, ctx, cl, id, "naming its mount", namesShare)
		return id
	}

	stuck := hangWithOpenFile("(exec 3</share/data; echo open; sleep 600) & wait") // the command itself can exit
	if _, err := cl.Cancel(ctx, stuck); err != nil {
		t.Fatal(err)
	}
	waiting := submit(t, ctx, cl, whole("cat /share/data", mount)).ID
	reach(t, ctx, cl, waiting, "waiting in the queue", func(task *client.Task) bool { return task.State == "queued" && namesShare(task) })
	wait(t, ctx, cl, submit(t, ctx, cl, whole("true")).ID, "succeeded")
	until(t, ctx, "the status to name the share", func(ctx context.Context) error {
		status, err := cl.Cluster(ctx)
		named := func(p client.ClusterProblem) bool {
			return p.Code == "mount_hung" && strings.Contains(p.Summary, share)
		}
		if err == nil && !slices.ContainsFunc(status.Problems, named) {
			err = fmt.Errorf("%+v", status.Problems)
		}
		return err
	})
	signal(syscall.SIGCONT)
	wait(t, ctx, cl, waiting, "succeeded")

	hangWithOpenFile("exec 3</share/data; echo open; sleep 600")
	if err := c.Nodes[0].Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if code := ended(t, ctx, c.Nodes[0]); code != 0 {
		t.Errorf("the node ended with status %d:\n%s", code, c.Nodes[0].Log())
	}
}

func TestInteropHungShareInAGVisorWorkspace(t *testing.T) {
	m := startMachines(t, 1)
	share, server := mountShare(t, m.ctx)
	hung := share + " does not respond"
	m.holdfast("workspace", "create", "dev", "--runtime", "gvisor", "--image", "box:1", "--mount", share+":/share")
	m.sh("dev", "cat /share/data", "text\n")
	m.ok(server.Signal(syscall.SIGSTOP))
	until(t, m.ctx, "the workspace to name the share", func(ctx context.Context) error {
		w, err := m.cl.Workspace(ctx, "dev")
		if err == nil && !strings.Contains(w.Notice, hung) {
			err = fmt.Errorf("its notice is %q", w.Notice)
		}
		return err
	})

	// The first hangs once it runs, and the second before.
	for _, command := range [][]string{{"cat", "/share/data"}, {"/share/program"}} {
		out, err := m.try("", append([]string{"workspace", "exec", "dev", "--timeout", "1s", "--"}, command...)...)
		if exit, _ := errors.AsType[*exec.ExitError](err); exit == nil || exit.ExitCode() != 124 {
			t.Errorf("%q ended with %v", command, err)
		}
		m.contains(out, "timed out", hung)
	}
	m.sh("dev", "echo kept >/file; cat /file", "kept\n")
	m.contains(m.holdfast("workspace", "stop", "dev"), "its processes could not be kept", hung)

	m.ok(server.Signal(syscall.SIGCONT))
	m.holdfast("workspace", "start", "dev") // otherwise the next command would fail for the lost processes
	m.contains(m.holdfast("workspace", "exec", "dev", "--", "cat", "/file", "/share/data"), "kept\ntext\n")
}
