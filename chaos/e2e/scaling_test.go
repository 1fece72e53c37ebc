package e2e

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
)

// As in the Helm chart.
const (
	chartProbe = "/settledz?scope=server"
	discovery  = "HOLDFAST_JOIN_DISCOVERY=servers.test:7700"
)

func peersOf(servers int) string {
	var addrs []string
	for i := range servers {
		addrs = append(addrs, fmt.Sprintf("10.77.0.%d:7700", i+1))
	}
	return "HOLDFAST_PEERS=" + strings.Join(addrs, ",")
}

func (o *orchestrator) replaceVolume(i int, env ...string) {
	o.kill(i)
	o.check(os.RemoveAll(o.volume(i)))
	o.start(i, env...)
}

// storeInput queues a task that needs a new file, and a node with the label last=yes. The
// function that it returns waits for the task, and checks that it got the file.
func (o *orchestrator) storeInput(i, size int) (check func(i int)) {
	content := make([]byte, size)
	_, _ = rand.Read(content) // it never fails
	o.check(os.WriteFile(o.dir+"/input", content, 0o644))
	id := o.holdfast(i, "run", "--detach", "--constraint", "last=yes", "--input", "input", "--", "sha256sum", "input")
	return func(i int) {
		o.Helper()
		o.holdfast(i, "wait", id)
		if got, want := o.holdfast(i, "logs", id), fmt.Sprintf("%x  input", sha256.Sum256(content)); got != want {
			o.Errorf("the task printed %q, want %q", got, want)
		}
	}
}

func (o *orchestrator) status(i int) (status client.ClusterStatus) {
	o.Helper()
	o.check(json.Unmarshal([]byte(o.holdfast(i, "cluster", "status", "--json")), &status))
	return status
}

// One server becomes three, which keep its list of peers, over slow links. The first then loses
// its volume as soon as the probes allow, and again while it copies.
//
// guards P13 P18 P19
func TestReplacingAfterScalingOut(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	o := newOrchestrator(t, 3)
	env := []string{peersOf(1), discovery, calm}
	o.start(0, peersOf(1), calm) // the name also has the addresses of the servers to come
	o.await(0, chartProbe)
	checkInput := o.storeInput(0, 3<<20)
	for _, node := range o.wires.nodes {
		o.wires.in(node, "/sbin/tc", "qdisc", "add", "dev", "net", "root", "tbf", "rate", "8mbit", "burst", "32k", "latency", "20ms")
	}
	o.start(1, env...)
	o.start(2, env...)
	o.await(1, chartProbe)
	o.await(2, chartProbe)
	o.awaitLog(0, "the peers lack 10.77.0.2:7700, 10.77.0.3:7700")

	o.replaceVolume(0, env...)
	until(t, o.ctx, "the successor's vote", func(context.Context) error {
		err := o.probe(0, chartProbe)
		if err != nil && strings.Contains(err.Error(), "still copying") {
			return nil
		}
		return err // on a busy machine, it may have finished
	})
	o.replaceVolume(0, append(env, "HOLDFAST_LABELS=last=yes")...)
	o.await(0, chartProbe)
	if n := o.clusters(); n != 1 {
		t.Fatalf("%d clusters", n)
	}
	if tolerates := o.status(0).Tolerates; tolerates != 1 {
		t.Errorf("all are ready, and the cluster tolerates %d failures", tolerates)
	}
	checkInput(0)
}

// Five servers become three by their list alone. One of the two is then removed, and comes back.
//
// guards P19
func TestScalingIn(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	o := newOrchestrator(t, 5)
	env := []string{"HOLDFAST_REPLACE_AFTER=3s", "HOLDFAST_CPU_MILLIS=-1"}
	for i := range 5 {
		o.start(i, append(env, peersOf(5))...)
	}
	for i := range 5 {
		o.await(i, chartProbe)
	}
	o.await(0, "/settledz")
	until(t, o.ctx, "five voters", func(context.Context) error {
		if tolerates := o.status(0).Tolerates; tolerates != 2 {
			return fmt.Errorf("it tolerates %d", tolerates)
		}
		return nil
	})
	for _, i := range []int{4, 3, 2} {
		o.kill(i)
	}
	o.start(2, append(env, peersOf(3))...)
	o.await(2, chartProbe)
	if tolerates := o.status(2).Tolerates; tolerates != 1 {
		t.Errorf("the rollout may go on, and the cluster tolerates %d failures", tolerates)
	}

	o.holdfast(0, "nodes", "remove", "--yes", "s4")
	o.start(4, append(env, peersOf(5))...)
	o.awaitLog(4, "is no longer a member, and waits")
	for path, want := range map[string]string{"/healthz": "200", chartProbe: "503"} {
		curl := exec.CommandContext(o.ctx, "nsenter", "--net=/proc/"+o.wires.nodes[0]+"/ns/net",
			"curl", "-sk", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}", "https://10.77.0.5:7700"+path)
		if got, err := curl.Output(); string(got) != want {
			t.Errorf("%s of the removed server: %s, %v; want %s", path, got, err, want)
		}
	}
	if _, err := os.Stat(o.volume(4) + "/log.db"); err != nil {
		t.Errorf("the removed server has not kept its data: %v", err)
	}

	// As its message says, it joins with an empty directory. Removed while it runs, it exits, and then waits.
	o.replaceVolume(4, append(env, peersOf(5))...)
	o.await(4, chartProbe)
	o.holdfast(0, "nodes", "remove", "--yes", "s4")
	o.check(o.servers[4].Wait())
	o.start(4, append(env, peersOf(5))...)
	o.awaitLog(4, "is no longer a member, and waits")
}

// Two of three volumes are lost, and the survivor restarts too.
//
// guards P15
func TestSurvivorBacksUpWithoutAQuorum(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	o := newOrchestrator(t, 3)
	for i := range 3 {
		o.start(i)
	}
	o.await(0, "/settledz")
	checkInput := o.storeInput(0, 1<<20)
	until(t, o.ctx, "the survivor's copy", func(context.Context) error {
		if files := o.status(0).Redundancy; files == nil || files.Copies < 3 {
			return fmt.Errorf("%v", files)
		}
		return nil
	})
	o.kill(1)
	o.kill(2)
	for _, i := range []int{1, 2} {
		o.check(os.RemoveAll(o.volume(i)))
		o.start(i, discovery)
	}
	o.awaitLog(1, "quorum-loss")
	until(t, o.ctx, "long enough for the survivor to store its position in the log", func(context.Context) error {
		if got := fmt.Sprint(o.probe(0, "/readyz")); !strings.Contains(got, "for more than 5s") {
			return errors.New(got)
		}
		return nil
	})
	o.kill(0)
	o.start(0)
	o.await(0, "/healthz")
	o.holdfast(0, "backup", "create", "--without-quorum", "--new-key-file", "rescue.key", "rescue")
	o.check(os.RemoveAll(o.volume(0) + "/blobs"))
	out, err := o.command(0, "backup", "create", "--without-quorum", "--key-file", "rescue.key", "partial").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "the backup lacks 1 of 1 chunks") || !strings.Contains(string(out), "reaches no quorum") {
		t.Errorf("a backup without the survivor's files: %v: %s", err, out)
	}

	for i := range 3 {
		o.replaceVolume(i, discovery, "HOLDFAST_LABELS=last=yes")
	}
	o.await(0, "/settledz")
	o.holdfast(0, "backup", "restore", "--yes", "--take-over", "--key-file", "rescue.key", "rescue")
	checkInput(0)
}

// The only server restarts at another address, and its name keeps leading to the old one.
//
// guards P5
func TestTaskOutlastsARestartBehindADNSCache(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	o := newOrchestrator(t, 3)
	o.check(os.WriteFile(o.dir+"/secrets/worker", []byte(rand.Text()+rand.Text()), 0o600))
	shared := []string{"HOLDFAST_PEERS=s0.test:7700", "HOLDFAST_JOIN_WORKER_SECRET_FILE=" + o.dir + "/secrets/worker", calm}
	server := append([]string{
		"HOLDFAST_DATA=" + o.volume(0), "HOLDFAST_NAME=s0", "HOLDFAST_LISTEN=0.0.0.0:7700", "HOLDFAST_ADVERTISE=s0.test:7700", "HOLDFAST_CPU_MILLIS=-1",
	}, shared...)
	o.start(0, server...)
	o.start(2, append(shared, "HOLDFAST_JOIN_SERVER_SECRET_FILE=")...)
	o.await(2, "/readyz")
	id := o.holdfast(0, "run", "--detach", "--cpus", "0.1", "--", "sleep", "600")
	firstAttemptRuns := func(context.Context) error {
		var task client.Task
		o.check(json.Unmarshal([]byte(o.holdfast(0, "get", "--json", id)), &task))
		if task.State != "running" || task.Attempt != 1 {
			return fmt.Errorf("attempt %d is %s", task.Attempt, task.State)
		}
		return nil
	}
	until(t, o.ctx, "the task's start", firstAttemptRuns)

	o.kill(0)
	o.wires.cut(0)
	o.start(1, server...)
	o.await(0, chartProbe)
	o.holdfast(0, "run", "--cpus", "0.1", "--queue-timeout", "1m", "--", "true") // so the worker is back
	o.check(firstAttemptRuns(o.ctx))
}
