package e2e

import (
	"context"
	"errors"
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

// upkeep is a lab of three servers, and two hosts with a worker of two CPUs each.
type upkeep struct {
	*testing.T
	ctx     context.Context
	c       *cluster.Cluster
	admin   *client.Client
	servers []*cluster.Node
	home    string
	token   string // of the user who has that home
}

func (u *upkeep) must(err error) {
	u.Helper()
	if err != nil {
		u.Fatal(err)
	}
}

func (u *upkeep) holdfast(token string, args ...string) string {
	u.Helper()
	var addrs []string
	for _, server := range u.servers {
		addrs = append(addrs, server.Addr)
	}
	cmd := exec.CommandContext(u.ctx, program, args...)
	cmd.Dir, cmd.Stderr = u.home, u.Output()
	cmd.Env = []string{"PATH=/usr/bin:/bin", "HOME=" + u.home, "HOLDFAST_ADDR=" + strings.Join(addrs, ","), "HOLDFAST_CA_PIN=" + u.c.CAPin, "HOLDFAST_TOKEN=" + token}
	out, err := cmd.Output()
	u.must(err)
	return strings.TrimSpace(string(out))
}

func (u *upkeep) killLeader() {
	u.Helper()
	var id string
	until(u.T, u.ctx, "a leader", func(ctx context.Context) error {
		status, err := u.admin.Cluster(ctx)
		if err == nil && (status.Leader == "" || status.Tolerates == 0) {
			return errors.New("a voter is missing")
		}
		if err == nil {
			id = status.Leader
		}
		return err
	})
	for _, server := range u.servers {
		if server.ID == id {
			kill(u.T, server)
			restart(u.T, u.ctx, u.c, server)
		}
	}
}

func (u *upkeep) jobLog() string {
	text, _ := os.ReadFile(u.home + "/log") // no job may have started yet
	return string(text)
}

func (u *upkeep) awaitLines(word string, count int) {
	u.Helper()
	until(u.T, u.ctx, fmt.Sprint(count, " jobs to log ", word), func(context.Context) error {
		if log := u.jobLog(); strings.Count(log, word) < count {
			return errors.New(log)
		}
		return nil
	})
}

// Every worker is reloaded and replaced under Slurm jobs and workspaces, while the leader or the new worker is killed at each step.
//
// guards P2, P3
func TestUpkeepEndsNoWork(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	top := scratch(t)
	u := &upkeep{T: t, ctx: bounded(t), home: top + "/ada"}
	u.must(errors.Join(os.Chmod(top, 0o755), os.Mkdir(u.home, 0o755), os.Chown(u.home, 4001, 4001)))
	config := fmt.Sprintf("cpu_millis: 2000\nmemory_bytes: 2147483648\nsandbox: {account_uids: ['4001'], account_gids: ['4001'], account_homes: ['%s:rw']}\n", top)
	u.c = start(t, u.ctx, cluster.Options{Config: config})
	u.servers, u.admin = u.c.Nodes, dial(t, u.c, u.c.Nodes...)
	for _, server := range u.servers {
		u.holdfast(u.c.AdminToken, "nodes", "cordon", server.ID)
	}
	var err error
	u.token, err = u.c.AddSubmitter(u.ctx, "ada", client.HostAccount{Name: "ada", UID: 4001, GID: 4001, Home: u.home})
	u.must(err)

	hostOf := map[string]int{}
	var workers []*cluster.Node
	for host := range 2 {
		worker, err := u.c.GrowWorker(u.ctx)
		u.must(err)
		workers, hostOf[worker.ID] = append(workers, worker), host
		labelled := fmt.Sprintf("%slabels: {host: h%d}\nname: h%[2]d\n", config, host)
		u.must(os.WriteFile(filepath.Join(worker.Dir, "config.yaml"), []byte(labelled), 0o600))
		kill(t, worker)
		restart(t, u.ctx, u.c, worker)
		name := fmt.Sprint("box", host)
		u.holdfast(u.token, "workspace", "create", name, "--memory", "64MiB", "--constraint", fmt.Sprint("host=h", host))
		u.holdfast(u.token, "workspace", "exec", name, "--detach", "--", "sh", "-c", "echo $$ >/tmp/pid; exec sleep 600")
	}

	// Each of the first four jobs waits for a file of its own.
	const jobs = 12
	u.holdfast(u.token, "slurm", "sbatch", "--mem=64", fmt.Sprint("--array=1-", jobs), "-o", "/dev/null", "--wrap", `i=$SLURM_ARRAY_TASK_ID
		echo "start $i $HOLDFAST_NODE" >>log
		until [ $i -gt 4 ] || [ -e go$i ]; do sleep 0.1; done
		sleep 0.3
		echo "end $i $HOLDFAST_NODE" >>log`)
	u.awaitLines("start", 4)

	var successors []*cluster.Node
	for host, old := range workers {
		changed := fmt.Sprintf("%slabels: {host: h%d, disk: ssd}\nname: h%[2]d\n", config, host)
		u.must(os.WriteFile(filepath.Join(old.Dir, "config.yaml"), []byte(changed), 0o600))
		u.must(u.c.Holdfast(u.ctx, old, nil, "reload", "--data", old.Dir))
		u.killLeader()
		next, err := u.c.JoinSuccessor(u.ctx, old)
		u.must(err)
		successors, hostOf[next.ID] = append(successors, next), host
		u.killLeader()
		u.must(u.c.StartNode(next))
		kill(t, next) // before it has registered
		restart(t, u.ctx, u.c, next)
		until(t, u.ctx, "the old worker to retire", nodeState(u.admin, old.ID, "cordoned"))
		kill(t, next)
		restart(t, u.ctx, u.c, next)
	}
	if got := u.holdfast(u.token, "slurm", "sinfo", "-hN", "-o", "%N"); strings.Count(got, "h0") != 1 || strings.Count(got, "h1") != 1 {
		t.Errorf("sinfo shows\n%s", got)
	}

	// One CPU of each host is freed, so that both generations have jobs.
	freed := map[int]bool{}
	for line := range strings.Lines(u.jobLog()) {
		if fields := strings.Fields(line); !freed[hostOf[fields[2]]] {
			freed[hostOf[fields[2]]] = true
			u.must(os.WriteFile(u.home+"/go"+fields[1], nil, 0o644))
		}
	}
	u.awaitLines("start", 6)
	u.killLeader()
	u.awaitLines("end", jobs-2)
	for i := 1; i <= 4; i++ {
		u.must(os.WriteFile(fmt.Sprint(u.home, "/go", i), nil, 0o644))
	}
	u.holdfast(u.token, "job", "wait", "j1")
	if status := u.holdfast(u.c.AdminToken, "cluster", "status"); strings.Count(status, "it runs 1 task(s) or workspace(s)") != 2 {
		t.Errorf("the status is\n%s", status)
	}
	for host := range workers {
		name := fmt.Sprint("box", host)
		u.holdfast(u.token, "workspace", "exec", name, "--", "sh", "-c", "kill -0 $(cat /tmp/pid) && echo kept >note")
		u.holdfast(u.token, "workspace", "stop", name)
	}
	u.killLeader()
	for host, old := range workers {
		if code := ended(t, u.ctx, old); code != 0 {
			t.Errorf("the old worker exits with %d", code)
		}
		u.must(u.c.StartNode(old)) // as after a reboot
		if code := ended(t, u.ctx, old); code != 0 {
			t.Errorf("started again, it exits with %d", code)
		}
		if got := u.holdfast(u.token, "workspace", "exec", fmt.Sprint("box", host), "--", "cat", "note"); got != "kept" {
			t.Errorf("the workspace has %q", got)
		}
		if n, err := u.admin.Node(u.ctx, successors[host].ID); err != nil || n.Labels["disk"] != "ssd" || n.Replaces != "" {
			t.Errorf("the successor is %+v (%v)", n, err)
		}
	}

	var busy [2]int
	starts := map[string]int{}
	for line := range strings.Lines(u.jobLog()) {
		fields := strings.Fields(line)
		host, known := hostOf[fields[2]]
		if fields[0] == "end" {
			busy[host]--
			continue
		}
		busy[host]++
		starts[fields[1]]++
		if !known || busy[host] > 2 || starts[fields[1]] > 1 {
			t.Fatalf("at %q, a job runs again or its host is overbooked:\n%s", line, u.jobLog())
		}
	}
	if len(starts) != jobs {
		t.Errorf("%d of %d jobs have run", len(starts), jobs)
	}
}
