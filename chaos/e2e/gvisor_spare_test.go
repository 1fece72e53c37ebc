//go:build gvisor

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
	"holdfast/client"
)

func (m *machines) metric(n *cluster.Node, name string) int {
	m.Helper()
	metrics, err := n.Metrics(m.ctx)
	m.ok(err)
	return int(metrics[name])
}

func (m *machines) sparesTaken(n *cluster.Node) int {
	return m.metric(n, "holdfast_gvisor_spares_taken_total")
}

// awaitSpare waits until a node has one spare and so many workspaces, and returns the spare's kernel.
func (m *machines) awaitSpare(n *cluster.Node, workspaces int) (pid string) {
	m.Helper()
	until(m.T, m.ctx, "a spare", func(context.Context) error {
		ready, kernels := m.metric(n, "holdfast_gvisor_spares"), guestKernels(n)
		if ready != 1 || len(kernels) != workspaces+1 {
			return fmt.Errorf("%d are ready, and %d kernels run", ready, len(kernels))
		}
		pid = slices.MaxFunc(kernels, func(a, b string) int { return statField(a, statStartTime) - statField(b, statStartTime) })
		return nil
	})
	return pid
}

// Fields of /proc/PID/stat.
const statUserTime, statSystemTime, statStartTime = 14, 15, 22

func statField(pid string, field int) int {
	text, _ := os.ReadFile("/proc/" + pid + "/stat")
	fields := strings.Fields(string(text))
	if len(fields) < field {
		return 0
	}
	value, _ := strconv.Atoi(fields[field-1])
	return value
}

// awaitOnly waits until a node has the sandboxes and disks of so many workspaces, and no others.
func (m *machines) awaitOnly(n *cluster.Node, workspaces int) {
	m.Helper()
	until(m.T, m.ctx, "the end of the spares", func(context.Context) error {
		disks, _ := filepath.Glob(n.Dir + "/workspaces/*.img")
		if kernels := guestKernels(n); len(kernels) != workspaces || len(disks) != workspaces {
			return fmt.Errorf("the node has the kernels %v and the disks %v", kernels, disks)
		}
		return nil
	})
}

// createWarm requires that a new workspace gets the node's only spare, and returns its kernel.
func (m *machines) createWarm(n *cluster.Node, others int, name string, create func()) (pid string) {
	m.Helper()
	pid = m.awaitSpare(n, others)
	taken := m.sparesTaken(n)
	create()
	m.sh(name, "true", "")
	if m.sparesTaken(n) != taken+1 || !slices.Contains(guestKernels(n), pid) {
		m.Fatalf("%s has started cold", name)
	}
	return pid
}

// guards P7, P17
func TestGVisorSpareBecomesAnOrdinaryWorkspace(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	m := startMachines(t, 1)
	node := m.cluster.Nodes[0]
	set := func(value string) {
		_, err := m.try(value, "secret", "set", "key")
		m.ok(err)
	}
	granted := []string{"--use-secret", "key", "--secret-env", "KEY=key", "--allow-host", m.server, "--allow-host", "*.example.test"}
	set("old")
	for _, name := range []string{"a", "b"} {
		m.createMachine(name, granted...)
		m.sh(name, "touch earlier /tmp/earlier /dev/shm/earlier", "")
	}

	t.Log("it has nothing of the workspace that it was modelled on")
	m.createWarm(node, 2, "bare", func() { m.createMachine("bare") })
	m.sh("bare", "find /work /tmp /dev/shm /run/secrets -type f; cat /proc/[0-9]*/environ | grep -ci 'key=\\|proxy'; ip route | grep -c default; true", "0\n0\n")
	m.sh("bare", "wget -qO- http://"+m.server+" 2>/dev/null || echo closed", "closed\n")

	t.Log("it has the secrets and hosts of the moment when it was taken")
	m.awaitSpare(node, 3)
	set("new")
	m.createWarm(node, 3, "dev", func() { m.createMachine("dev", granted...) })
	m.sh("dev", `cat /run/secrets/key; echo " $KEY"; test -s $SSL_CERT_FILE && echo CAs; touch /run/secrets/more 2>/dev/null || echo read-only`, "new new\nCAs\nread-only\n")
	const reach = "nslookup -type=a first.example.test | grep -o '198\\.18\\.0\\.[2-9]'; ip route | grep -c default; wget -qO- http://"
	m.sh("dev", reach+m.server, "198.18.0.2\n1\nserved\n")

	t.Log("what a spare cannot serve starts cold")
	spare := m.awaitSpare(node, 4)
	m.ok(os.WriteFile(m.dir+"/input", []byte("given\n"), 0o644))
	m.holdfast("namespace", "create", "other")
	m.holdfast("image", "import", "box.tar", "--name", "box:1", "--namespace", "other")
	for _, flags := range [][]string{{"--input", "input"}, {"--user", "ann"}, {"--scratch", "1MiB"}, {"--namespace", "other"}} {
		m.createMachine("cold", flags...)
		in := []string{"--namespace", "default"}
		if flags[0] == in[0] {
			in = flags
		}
		m.holdfast(slices.Concat([]string{"workspace", "exec", "cold"}, in, []string{"--", "true"})...)
		m.holdfast(append([]string{"workspace", "delete", "cold"}, in...)...)
	}
	if taken := m.sparesTaken(node); taken != 2 {
		t.Errorf("%d spares were taken, want 2", taken)
	}

	t.Log("so does a workspace whose spare has died")
	pid, _ := strconv.Atoi(spare)
	m.ok(syscall.Kill(pid, syscall.SIGKILL))
	m.createMachine("late", granted...)
	m.sh("late", "cat /run/secrets/key; wget -qO- http://"+m.server, "newserved\n")
	for _, name := range []string{"a", "b", "bare", "late"} {
		m.holdfast("workspace", "delete", name)
	}

	t.Log("it forks, stops and moves with its processes")
	m.startCounter("dev")
	m.count("dev", 1)
	m.holdfast("workspace", "fork", "dev", "fork")
	m.count("fork", 2)
	m.holdfast("workspace", "delete", "fork")
	m.count("dev", 2)
	m.holdfast("workspace", "stop", "dev")
	m.count("dev", 3)
	_, err := m.cluster.GrowWorker(m.ctx)
	m.ok(err)
	m.awaitGVisor()
	m.holdfast("nodes", "drain", node.ID, "--wait")
	m.count("dev", 4)
	m.sh("dev", "cat count; "+reach+m.server, "4\n198.18.0.2\n1\nserved\n")
	until(t, m.ctx, "the end of the drained node's spares", func(context.Context) error {
		if left := guestKernels(node); len(left) > 0 {
			return fmt.Errorf("processes %v still run", left)
		}
		return nil
	})
}

func TestGVisorSpareHasItsTemplatesSave(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	m := startMachines(t, 1)
	node := m.cluster.Nodes[0]
	m.createMachine("source")
	for _, bytes := range []string{"5", "5000000"} { // only the second becomes a shared layer
		m.sh("source", "head -c "+bytes+" /dev/urandom >data; chown ann data", "")
		m.holdfast("workspace", "save", "source", "--name", "prepared"+bytes, "--files-only")
		m.holdfast("template", "create", "project", "--replace", "--from-save", "prepared"+bytes)
		create := func(name string) { m.holdfast("workspace", "create", name, "--template", "project") }
		for _, name := range []string{"a", "b"} {
			create(name)
			m.sh(name, "stat -c %s data; echo changed >data", bytes+"\n")
		}
		until(t, m.ctx, "a spare", func(context.Context) error {
			if m.metric(node, "holdfast_gvisor_spares") == 0 {
				return errors.New("none is ready")
			}
			return nil
		})
		taken := m.sparesTaken(node)
		create("dev")
		m.sh("dev", "stat -c '%s %u' data; echo own >new", bytes+" 1001\n")
		if m.sparesTaken(node) == taken {
			t.Error("it has started cold")
		}
		m.holdfast("workspace", "fork", "dev", "fork", "--files-only")
		m.sh("fork", "stat -c %s data; cat new", bytes+"\nown\n")
		for _, name := range []string{"a", "b", "dev", "fork"} {
			m.holdfast("workspace", "delete", name)
		}
		m.holdfast("workspace", "saves", "delete", "prepared"+bytes)
		m.awaitOnly(node, 1)
	}
}

// guards P3
func TestGVisorSparesLeaveNothing(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	m := startMachines(t, 1, "HOLDFAST_LEASE=3s", fmt.Sprint("HOLDFAST_MEMORY_BYTES=", 1<<30))
	worker, err := m.cluster.GrowWorker(m.ctx)
	m.ok(err)
	m.awaitGVisor()
	create := func(name, namespace string) {
		m.createMachine(name, "--namespace", namespace, "--constraint", "worker-only")
	}
	leaveSpare := func(namespace string) {
		t.Helper()
		for range 2 {
			create("dev", namespace)
			m.holdfast("workspace", "exec", "dev", "--namespace", namespace, "--", "true")
			m.holdfast("workspace", "delete", "dev", "--namespace", namespace)
		}
		m.awaitSpare(worker, 0)
	}

	t.Log("a task needs the memory")
	leaveSpare("default")
	task := runOn(t, m.ctx, m.cl, m.cluster, worker, client.TaskSpec{Command: []string{"sleep", "600"}, Resources: client.Resources{MemoryBytes: 1000 << 20}})
	m.awaitOnly(worker, 0)
	m.holdfast("cancel", task.ID)

	t.Log("the namespace is deleted")
	m.holdfast("namespace", "create", "team")
	m.holdfast("image", "import", "box.tar", "--name", "box:1", "--namespace", "team")
	leaveSpare("team")
	m.holdfast("image", "delete", "box:1", "--yes", "--namespace", "team")
	m.holdfast("namespace", "delete", "team", "--yes")
	m.awaitOnly(worker, 0)

	t.Log("a workspace that got one is frozen when its node stands still")
	create("first", "default")
	m.sh("first", "true", "")
	m.holdfast("workspace", "delete", "first")
	kernel := m.createWarm(worker, 0, "dev", func() { create("dev", "default") })
	_, err = m.cl.StartProcess(m.ctx, "dev", client.ProcessRequest{Command: []string{"sh", "-c", "while :; do echo >/dev/null; done"}})
	m.ok(err)
	m.awaitSpare(worker, 1)
	m.ok(worker.Pause())
	used, usedAt := 0, time.Now()
	until(t, m.ctx, "the freeze", func(context.Context) error {
		if now := statField(kernel, statUserTime) + statField(kernel, statSystemTime); now != used {
			used, usedAt = now, time.Now()
		}
		if time.Since(usedAt) < time.Second {
			return errors.New("it still runs")
		}
		return nil
	})

	t.Log("the node crashes")
	kill(t, worker)
	restart(t, m.ctx, m.cluster, worker)
	m.holdfast("workspace", "delete", "dev")
	m.awaitOnly(worker, 0)

	t.Log("the node is cordoned")
	m.awaitGVisor()
	leaveSpare("default")
	m.holdfast("nodes", "cordon", worker.ID)
	m.awaitOnly(worker, 0)
	m.holdfast("nodes", "uncordon", worker.ID)

	t.Log("the node shuts down")
	create("last", "default")
	m.sh("last", "true", "")
	m.holdfast("workspace", "delete", "last")
	m.awaitSpare(worker, 0)
	stop(t, m.ctx, worker)
	m.awaitOnly(worker, 0)
}
