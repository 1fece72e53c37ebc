//go:build chaos

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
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
	m.awaitBeginning(id)
	return id
}

func (m *machines) awaitBeginning(id string, flags ...string) {
	until(m.T, m.ctx, "the script of "+id, func(context.Context) error {
		if out, _ := m.try("", append([]string{"logs", id}, flags...)...); !strings.Contains(out, "began") {
			return fmt.Errorf("its log has %q", out)
		}
		return nil
	})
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

// lastStep waits for the end of a task's first attempt, and returns the last time that it printed.
func (m *machines) lastStep(id string) int64 {
	output, err := m.cl.Output(m.ctx, id, client.OutputOptions{Attempt: 1, Follow: true})
	m.ok(err)
	defer output.Close()
	text, err := io.ReadAll(output)
	m.ok(err)
	at, err := strconv.ParseInt(strings.TrimSpace(regexp.MustCompile(`\d+\n$`).FindString(string(text))), 10, 64)
	m.ok(err)
	return at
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
		tasks[runtime] = m.startScript(runtime, `while :; do date +%s; sleep 0.05; done`)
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
	for runtime, replaced := range replacedAt {
		if last := m.lastStep(tasks[runtime]); last > replaced {
			t.Errorf("%s: the first attempt's last step was at %d, and the second began at %d", runtime, last, replaced)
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

// The server only stands still, and must not take its own silence for its workers'.
func TestSuspensionResetsOutsideConnections(t *testing.T) {
	t.Parallel()
	m, _ := startFleet(t, 1)
	outside, err := net.Listen("tcp", "127.0.0.1:0")
	m.ok(err)
	defer outside.Close()
	defer context.AfterFunc(m.ctx, func() { outside.Close() })()
	quiet := m.startScript("native", "sleep 1000")
	address := outside.Addr().String()
	connected := m.startScript("native", "[ $HOLDFAST_ATTEMPT = 2 ] || wget -O- http://"+address, "--allow-host", address)
	conn, err := outside.Accept()
	m.ok(err)
	defer conn.Close()

	server := m.cluster.Nodes[0]
	m.ok(server.Pause())
	m.ok(conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err = io.ReadAll(conn)
	time.Sleep(3 * time.Second) // until every lease has run out
	m.ok(server.Resume())
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the connection stayed open")
	}
	wait(t, m.ctx, m.cl, connected, "succeeded") // it has no retries
	if task := reach(t, m.ctx, m.cl, quiet, "running", running); task.Attempt != 1 {
		t.Errorf("it was retried: %s", describe(task))
	}
}

func TestLeavingNodeWaitsForACheckpoint(t *testing.T) {
	t.Parallel()
	m := startMachines(t, 2)
	staying, leaving := m.cluster.Nodes[0], m.cluster.Nodes[1]
	m.holdfast("nodes", "cordon", staying.ID)
	m.holdfast("namespace", "create", "lab")
	const script = `[ $HOLDFAST_ATTEMPT = 1 ] || exec cat state; trap 'sleep 2; echo checkpoint >state; exit' TERM; echo began; sleep 1000 & wait`
	m.holdfast("run", "--namespace", "lab", "--detach", "--resume", "--grace", "5m", "--output", "state", "--", "sh", "-c", script)
	m.awaitBeginning("t1", "--namespace", "lab")
	m.holdfast("nodes", "uncordon", staying.ID)
	m.ok(m.cluster.Holdfast(m.ctx, leaving, nil, "leave", "--yes", "--data", leaving.Dir))
	m.holdfast("wait", "t1", "--namespace", "lab")
}
