//go:build chaos

package e2e

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

var bothRuntimes = []string{"native", "gvisor"}

// startFleet starts servers and two workers, with the default lease.
func startFleet(t *testing.T, servers int) (m *machines, workers []*cluster.Node) {
	m = startMachines(t, servers, "HOLDFAST_LEASE=3s")
	for range 2 {
		worker, err := m.cluster.GrowWorker(m.ctx)
		m.ok(err)
		workers = append(workers, worker)
	}
	m.awaitGVisor()
	return m, workers
}

func onAWorker(runtime string) []string {
	return []string{"--runtime", runtime, "--image", "box:1", "--memory", "128MiB", "--cpus", "0.2", "--constraint", "worker-only"}
}

// startScript returns the task once its script runs.
func (m *machines) startScript(runtime, script string, flags ...string) string {
	m.Helper()
	args := slices.Concat([]string{"run", "--detach", "--disk", "32MiB"}, onAWorker(runtime), flags, []string{"--", "sh", "-c", "echo began; " + script})
	id := regexp.MustCompile(`\bt\d+\b`).FindString(m.holdfast(args...))
	until(m.T, m.ctx, "the script of "+id, func(context.Context) error {
		if out, _ := m.try("", "logs", id); !strings.Contains(out, "began") {
			return fmt.Errorf("its log has %q", out)
		}
		return nil
	})
	return id
}

// guards P3
func TestAllServersStopForThreeMinutes(t *testing.T) {
	t.Parallel()
	const oldAge = 45 * time.Second // its tolerance then exceeds the lease
	m, _ := startFleet(t, 3)
	var cancel context.CancelFunc
	m.ctx, cancel = context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	// The scripts end once they have seen the clock jump, and so only after a suspension.
	const script = `last=$(date +%s); while now=$(date +%s); [ $((now - last)) -lt 60 ]; do last=$now; sleep 0.5; done; echo done >result`
	var tasks []string
	startAll := func(age string) {
		for _, runtime := range bothRuntimes {
			tasks = append(tasks, m.startScript(runtime, script, "--output", "result", "--timeout", "150s"))
			name := age + "-" + runtime
			m.holdfast(slices.Concat([]string{"workspace", "create", name, "--disk", "64MiB"}, onAWorker(runtime))...)
			m.sh(name, "sleep 1000 >/dev/null 2>&1 & echo $! >pid", "")
		}
	}
	startAll("old")
	time.Sleep(oldAge)
	startAll("young")
	tasks = append(tasks, m.startScript("native", "sleep 1; echo done >result", "--output", "result")) // it ends in the outage

	servers := m.cluster.Nodes[:3]
	kill(t, servers...)
	time.Sleep(3 * time.Minute)
	restart(t, m.ctx, m.cluster, servers...)

	for _, id := range tasks {
		task := reach(t, m.ctx, m.cl, id, "its end", func(task *client.Task) bool { return !running(task) || task.Attempt > 1 })
		t.Log(describe(task))
		if task.State != "succeeded" || task.Attempt != 1 {
			t.Errorf("%s did not succeed on its first attempt", id)
		}
	}
	for _, name := range []string{"old-native", "old-gvisor", "young-native", "young-gvisor"} {
		m.sh(name, "grep -q sleep /proc/$(cat pid)/cmdline && echo alive", "alive\n")
		workspace, err := m.cl.WaitWorkspace(m.ctx, name)
		m.ok(err)
		if task := reach(t, m.ctx, m.cl, workspace.Task, "running", running); task.Attempt != 1 {
			t.Errorf("%s: %s", name, describe(task))
		}
		m.holdfast("workspace", "save", name)
	}
}

// lastSteps returns the time of each runtime's last step in the logs that a node keeps.
func lastSteps(n *cluster.Node) map[string]int64 {
	const maxLogBytes = 1 << 20
	step, last := regexp.MustCompile(`step (\w+) (\d+)\n`), map[string]int64{}
	_ = filepath.WalkDir(n.Dir, func(path string, _ fs.DirEntry, _ error) error {
		if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() || info.Size() > maxLogBytes {
			return nil
		}
		text, _ := os.ReadFile(path) // it may be gone
		for _, match := range step.FindAllStringSubmatch(string(text), -1) {
			at, _ := strconv.ParseInt(match[2], 10, 64)
			last[match[1]] = max(last[match[1]], at)
		}
		return nil
	})
	return last
}

// guards P3
func TestReplacedTaskTakesNoFurtherStep(t *testing.T) {
	t.Parallel()
	m, workers := startFleet(t, 1)
	victim, spare := workers[0], workers[1]
	m.holdfast("nodes", "cordon", spare.ID)
	tolerant := m.startScript("native", "sleep 1000", "--lost-after", "1h")
	tasks := map[string]string{}
	for _, runtime := range bothRuntimes {
		tasks[runtime] = m.startScript(runtime, `while :; do date "+step `+runtime+` %s"; sleep 0.05; done`)
	}
	m.holdfast("nodes", "uncordon", spare.ID)

	m.ok(victim.Pause())
	replacedAt := map[string]int64{}
	for runtime, id := range tasks {
		task := reach(t, m.ctx, m.cl, id, "replaced", func(task *client.Task) bool { return running(task) && task.Node == spare.ID })
		replacedAt[runtime] = task.StartedAt.Unix()
	}
	time.Sleep(3 * time.Second) // the steps have whole seconds
	m.ok(victim.Resume())
	until(t, m.ctx, "the end of the replaced attempts", func(context.Context) error {
		if ends := regexp.MustCompile(`has given up.*suspended\W+true`).FindAll(victim.FullLog(), -1); len(ends) != len(tasks) {
			return fmt.Errorf("%d suspended attempts were killed", len(ends))
		}
		return nil
	})
	time.Sleep(2 * time.Second) // for a step that must not come
	last := lastSteps(victim)
	for runtime, replaced := range replacedAt {
		if last[runtime] == 0 || last[runtime] > replaced {
			t.Errorf("%s: the first attempt's last step was at %d, and the second began at %d", runtime, last[runtime], replaced)
		}
	}
	if task := reach(t, m.ctx, m.cl, tolerant, "running", running); task.Attempt != 1 {
		t.Errorf("the task with --lost-after did not outlast the stall: %s", describe(task))
	}

	kill(t, victim)
	until(t, m.ctx, "the node to be lost", nodeState(m.cl, victim.ID, "lost"))
	m.holdfast("nodes", "declare-dead", "--yes", victim.ID)
	reach(t, m.ctx, m.cl, tolerant, "replaced", func(task *client.Task) bool { return task.Node == spare.ID })
}

func TestShutdownWaitsForACheckpoint(t *testing.T) {
	t.Parallel()
	m, workers := startFleet(t, 1)
	m.holdfast("nodes", "cordon", workers[1].ID)
	const script = `[ $HOLDFAST_ATTEMPT = 1 ] || exec cat state; trap 'sleep 15; echo checkpoint >state; exit' TERM; sleep 1000 & wait`
	var tasks []string
	for _, runtime := range bothRuntimes {
		tasks = append(tasks, m.startScript(runtime, script, "--resume", "--grace", "5m", "--output", "state"))
	}
	m.holdfast("nodes", "uncordon", workers[1].ID)
	m.ok(workers[0].Signal(syscall.SIGTERM))
	for _, id := range tasks {
		wait(t, m.ctx, m.cl, id, "succeeded")
		m.contains(m.holdfast("logs", id), "checkpoint")
	}
	ended(t, m.ctx, workers[0])
}
