//go:build gvisor

package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
)

const lossText = "the cluster interrupted this sandbox"

// lossCluster is three nodes, whose templates have one runtime. E2B's client uses the first.
type lossCluster struct {
	*machines
	api     e2bClient
	runtime string
}

func onBothRuntimes(t *testing.T, test func(*lossCluster)) {
	for _, runtime := range []string{"native", "gvisor"} {
		t.Run(runtime, func(t *testing.T) {
			m := startNativeMachines(t, cluster.Options{Nodes: 3, Env: []string{"HOLDFAST_CPU_MILLIS=2000"}})
			if runtime == "gvisor" {
				m.awaitGVisor()
			}
			m.cl = dial(t, m.cluster, m.cluster.Nodes[0])
			test(&lossCluster{m, m.dialE2B(), runtime})
		})
	}
}

// cordon leaves one node for new sandboxes, and returns it.
func (c *lossCluster) cordon() *cluster.Node {
	c.holdfast("nodes", "cordon", c.cluster.Nodes[0].ID, c.cluster.Nodes[1].ID)
	return c.cluster.Nodes[2]
}

func (c *lossCluster) uncordon() {
	c.holdfast("nodes", "uncordon", c.cluster.Nodes[0].ID, c.cluster.Nodes[1].ID)
}

func (c *lossCluster) template(name string, flags ...string) {
	c.holdfast(append([]string{"template", "create", name, "--runtime", c.runtime, "--image", "box:1", "--memory", "128MiB"}, flags...)...)
}

func (c *lossCluster) sandbox(template, script string) (box e2bSandbox) {
	c.Helper()
	c.ok(c.api.call(c.ctx, "POST /sandboxes", e2bBody{"templateID": template, "timeout": 600}, &box))
	c.ok(c.api.expect(c.ctx, box, script, ""))
	return box
}

// expectLoss requires that only the first call which uses a sandbox fails.
func (c *lossCluster) expectLoss(box e2bSandbox, wants ...string) {
	c.Helper()
	c.ok(c.api.call(c.ctx, "GET /sandboxes/"+box.ID, nil, nil))
	c.ok(c.api.call(c.ctx, "POST /sandboxes/"+box.ID+"/timeout", e2bBody{"timeout": 600}, nil))
	health, err := c.api.open(c.ctx, "GET /health", nil, "X-Access-Token", box.Token)
	c.ok(err)
	health.Close()
	c.contains(fmt.Sprint(c.api.write(c.ctx, box, "refused", "text")), append(wants, "409", lossText)...)
	c.ok(c.api.expect(c.ctx, box, "ls refused 2>/dev/null; echo usable", "usable\n"))
}

const (
	startServer  = "sleep 600 >/dev/null 2>&1 &"
	countServers = "ps | grep -c 'slee[p] 600'"
)

// guards P17
func TestGVisorAndNativeTellWhatADrainCosts(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	onBothRuntimes(t, (*lossCluster).testDrain)
}

func (c *lossCluster) testDrain() {
	victim := c.cordon()
	c.template("warns")
	c.template("fails", "--on-loss", "fail")
	warned, serving := c.sandbox("warns", startServer), c.sandbox("fails", startServer)
	shared, idle := c.sandbox("fails", "echo text >/dev/shm/file"), c.sandbox("fails", "true")
	c.uncordon()
	c.contains(c.holdfast("nodes", "drain", victim.ID, "--move-after", "1h"), "workspaces may stay")
	c.ok(c.api.expect(c.ctx, serving, "sleep 2; "+countServers, "1\n")) // the leader looks once a second
	c.ok(c.api.expect(c.ctx, idle, "echo text >/tmp/file", ""))
	started, outcome := make(startedWriter), make(chan error, 1)
	if c.runtime == "native" {
		go func() {
			outcome <- c.api.run(c.ctx, serving, "trap 'exit 1' TERM; echo started; sleep 600 & wait", started)
		}()
		<-started
	}
	c.holdfast("nodes", "drain", victim.ID, "--move-after", "0s", "--wait")

	c.ok(c.api.expect(c.ctx, idle, "cat /tmp/file", "text\n"))
	if c.runtime == "gvisor" {
		c.ok(c.api.expect(c.ctx, warned, countServers, "1\n"))
		c.ok(c.api.expect(c.ctx, serving, countServers, "1\n"))
		c.ok(c.api.expect(c.ctx, shared, "cat /dev/shm/file", "text\n"))
		return
	}
	c.contains(fmt.Sprint(<-outcome), "the process was lost")
	c.expectLoss(serving, "background processes")
	c.expectLoss(shared, "/dev/shm")
	c.ok(c.api.write(c.ctx, warned, "file", "text"))
	var output strings.Builder
	c.ok(c.api.run(c.ctx, warned, "cat file", &output))
	c.contains(output.String(), "holdfast: "+lossText, "\ntext")
	c.ok(c.api.expect(c.ctx, warned, "cat file", "text"))
}

// guards P17
func TestGVisorAndNativeTellWhatAFailureCosts(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	onBothRuntimes(t, (*lossCluster).testFailure)
}

func (c *lossCluster) testFailure() {
	victim := c.cordon()
	c.template("patient")
	c.template("fails", "--on-loss", "fail", "--lost-after", "3s")
	saved, written, serving := c.sandbox("fails", "echo text >file"), c.sandbox("fails", "true"), c.sandbox("fails", startServer)
	for _, box := range []e2bSandbox{written, serving, saved} {
		c.holdfast("workspace", "save", box.ID)
	}
	read, err := c.api.open(c.ctx, "GET /files?path=file", nil, "X-Access-Token", saved.Token)
	c.ok(err)
	read.Close()
	c.ok(c.api.write(c.ctx, written, "file", "text"))
	c.ok(victim.Pause()) // so that the leader takes it for alive a little longer

	created := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(c.ctx, 40*time.Second) // a workspace waits 45 seconds for its node
		defer cancel()
		var box e2bSandbox
		err := c.api.call(ctx, "POST /sandboxes", e2bBody{"templateID": "patient"}, &box)
		if err == nil {
			err = c.api.expect(ctx, box, "echo ready", "ready\n")
		}
		created <- err
	}()
	until(c.T, c.ctx, "the node to be lost", nodeState(c.cl, victim.ID, "lost"))
	kill(c.T, victim)
	c.uncordon()

	c.expectLoss(written, "changes to its files") // the call waits for the restart
	c.expectLoss(serving, "background processes")
	c.ok(c.api.expect(c.ctx, saved, "cat file", "text\n"))
	c.ok(<-created)
}
