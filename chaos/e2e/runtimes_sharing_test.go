//go:build gvisor

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
	"holdfast/client"
)

// sharedNodes has a server of 4 CPUs and 1024 MiB, and a worker of 2 CPUs and 544 MiB. A default
// Slurm job so gets 256 MiB. Jobs can reserve all of the server, and leave 32 MiB of the worker.
type sharedNodes struct {
	*machines
	home, token string // of the user of Slurm
}

// fillingJob uses most of its memory, and holds it until the file "release" exists.
const fillingJob = `dd if=/dev/zero bs=200M count=1 | {
	head -c 1 >/dev/null; touch filled.$SLURM_ARRAY_TASK_ID
	until [ -e release ]; do sleep 0.5; done
	wc -c >>sizes
}`

func startSharedNodes(t *testing.T) *sharedNodes {
	needRoot(t)
	const uid = 4001
	home := scratch(t)
	offers := [][]string{
		{"HOLDFAST_CPU_MILLIS=4000", fmt.Sprint("HOLDFAST_MEMORY_BYTES=", 1024<<20)},
		{"HOLDFAST_CPU_MILLIS=2000", fmt.Sprint("HOLDFAST_MEMORY_BYTES=", 544<<20)},
	}
	m := startNativeMachines(t, cluster.Options{
		Nodes: 1,
		Env:   []string{fmt.Sprint("HOLDFAST_SANDBOX_ACCOUNT_UIDS=", uid), fmt.Sprint("HOLDFAST_SANDBOX_ACCOUNT_GIDS=", uid), "HOLDFAST_SANDBOX_ACCOUNT_HOMES=" + home + ":rw"},
		Wrap:  func(i int, cmd *exec.Cmd) { cmd.Env = append(cmd.Env, offers[i]...) },
	})
	m.ok(os.Chown(home, uid, uid))
	_, err := m.cluster.GrowWorker(m.ctx)
	m.ok(err)
	m.awaitGVisor()
	token, err := m.cluster.AddSubmitter(m.ctx, "ada", client.HostAccount{Name: "ada", UID: uid, GID: uid, Home: home})
	m.ok(err)
	return &sharedNodes{m, home, token}
}

func (s *sharedNodes) sbatch(args ...string) {
	s.Helper()
	cmd := exec.CommandContext(s.ctx, program, append([]string{"slurm", "sbatch"}, args...)...)
	cmd.Dir = s.home
	cmd.Env = []string{"HOME=" + s.home, "PATH=/usr/bin:/bin", "HOLDFAST_ADDR=" + s.cluster.Nodes[0].Addr, "HOLDFAST_CA_PIN=" + s.cluster.CAPin, "HOLDFAST_TOKEN=" + s.token}
	if out, err := cmd.CombinedOutput(); err != nil {
		s.Fatalf("sbatch %q: %v: %s", args, err, out)
	}
}

func (s *sharedNodes) awaitText(want string, args ...string) {
	s.Helper()
	until(s.T, s.ctx, want, func(context.Context) error {
		if out := s.holdfast(args...); !strings.Contains(out, want) {
			return fmt.Errorf("holdfast %q: %s", args, out)
		}
		return nil
	})
}

func (s *sharedNodes) awaitFilled(want int) {
	s.Helper()
	until(s.T, s.ctx, "jobs that use their memory", func(context.Context) error {
		if files, _ := filepath.Glob(s.home + "/filled.*"); len(files) != want {
			return fmt.Errorf("%d do, want %d", len(files), want)
		}
		return nil
	})
}

func (s *sharedNodes) createOn(node int, name, runtime string) {
	s.Helper()
	other := s.cluster.Nodes[1-node].ID
	s.holdfast("nodes", "cordon", other)
	s.holdfast("workspace", "create", name, "--runtime", runtime, "--image", "box:1", "--memory", "256MiB")
	s.holdfast("nodes", "uncordon", other)
}

// grow starts a process that holds 40 MiB.
func (s *sharedNodes) grow(workspace, tag string) {
	s.Helper()
	script := "dd if=/dev/zero bs=40M count=1 | { head -c 1 >" + tag + "; exec sleep 3600; }"
	s.holdfast("workspace", "exec", workspace, "--detach", "--tag", tag, "--", "sh", "-c", script)
	s.sh(workspace, "until [ -s "+tag+" ]; do usleep 50000; done", "")
}

func TestRuntimesShareNodesWithSlurmJobs(t *testing.T) {
	suite.Mark(t, suite.Full)
	for _, runtime := range []string{"native", "gvisor"} {
		t.Run(runtime, func(t *testing.T) {
			t.Parallel()
			shareNodes(startSharedNodes(t), runtime)
		})
	}
}

func shareNodes(s *sharedNodes, runtime string) {
	names := []string{"on-server", "on-worker"}
	for i, name := range names {
		s.createOn(i, name, runtime)
		s.grow(name, "first")
	}
	s.sbatch("-a", "1-8", "--wrap", fillingJob)
	if runtime == "native" {
		s.awaitFilled(4)
		s.awaitText("would lose their processes", "get", "t10") // the last job
		for _, name := range names {
			s.grow(name, "second")
		}
		s.awaitFilled(4)
	} else {
		s.awaitFilled(5) // the server has the last place for workspaces
		s.sh("on-server", "pidof dd | wc -w", "1\n")
	}

	s.Log("every job keeps its memory, and every workspace its processes")
	s.ok(os.WriteFile(s.home+"/release", nil, 0o644))
	for id := 3; id <= 10; id++ {
		if task := wait(s.T, s.ctx, s.cl, fmt.Sprint("t", id), "succeeded"); task.Attempt != 1 {
			s.Error(describe(task))
		}
	}
	if sizes, err := os.ReadFile(s.home + "/sizes"); string(sizes) != strings.Repeat(fmt.Sprintln(200<<20-1), 8) {
		s.Errorf("the jobs held %q: %v", sizes, err)
	}
	for _, name := range names {
		if runtime == "gvisor" {
			s.grow(name, "second")
		}
		s.sh(name, "pidof dd | wc -w", "2\n")
		s.holdfast("workspace", "kill", name, "first")
		s.holdfast("workspace", "kill", name, "second")
	}

	s.Log("an idle workspace makes way for a job of the whole server")
	s.createOn(0, "idle", runtime)
	s.sh("idle", "echo kept >file", "")
	s.sbatch("--wait", "-c", "4", "--wrap", "true")
	s.contains(s.holdfast("workspace", "get", "idle"), "to free its node's memory")
	s.contains(s.holdfast("workspace", "exec", "idle", "--", "cat", "file"), "kept\n")
	if out := s.holdfast("events", "--type", "workspace.processes_lost"); strings.Contains(out, "processes_lost") {
		s.Error(out)
	}
}

func TestRuntimesKeepLeftoversBesideTasks(t *testing.T) {
	suite.Mark(t, suite.Full)
	s := startSharedNodes(t)
	s.holdfast("nodes", "cordon", s.cluster.Nodes[1].ID)
	for _, name := range []string{"shm", "other-shm", "result", "tmp"} {
		s.holdfast("workspace", "create", name, "--runtime", "native", "--image", "box:1", "--memory", "64MiB")
	}
	s.holdfast("nodes", "uncordon", s.cluster.Nodes[1].ID) // without another place, they would keep theirs for five minutes
	s.sh("shm", "echo kept >/dev/shm/file", "")
	s.sh("other-shm", "echo kept >/dev/shm/file", "")
	s.holdfast("workspace", "exec", "result", "--detach", "--tag", "build", "--", "echo", "built")
	s.sh("tmp", "echo kept >/tmp/file; sleep 2", "") // it is the last to become idle

	s.Log("a job that needs the place of one workspace gets that of the one that loses nothing")
	s.sbatch("--wait", "--mem", "1000M", "--wrap", "true")
	s.contains(s.holdfast("workspace", "get", "tmp"), "to free its node's memory")
	s.contains(s.holdfast("workspace", "exec", "tmp", "--", "cat", "/tmp/file"), "kept\n")
	s.sh("shm", "cat /dev/shm/file; rm /dev/shm/file", "kept\n")
	s.sh("other-shm", "cat /dev/shm/file; rm /dev/shm/file", "kept\n")
	s.contains(s.holdfast("workspace", "attach", "result", "build"), "built\n")

	s.Log("now the others make way too")
	s.sbatch("--wait", "-c", "4", "--wrap", "true")
}
