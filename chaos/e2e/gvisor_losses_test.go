//go:build gvisor

package e2e

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/cluster"
)

const lossText = "the cluster interrupted this sandbox"

// lossCluster has a node that takes all new sandboxes, and that E2B's client does not use.
type lossCluster struct {
	*machines
	api    e2bClient
	victim *cluster.Node
}

func startLossCluster(t *testing.T) *lossCluster {
	m := startMachines(t, 3)
	m.cl = dial(t, m.cluster, m.cluster.Nodes[0])
	m.holdfast("nodes", "cordon", m.cluster.Nodes[0].ID, m.cluster.Nodes[1].ID)
	return &lossCluster{m, m.dialE2B(), m.cluster.Nodes[2]}
}

func (c *lossCluster) uncordon() {
	c.holdfast("nodes", "uncordon", c.cluster.Nodes[0].ID, c.cluster.Nodes[1].ID)
}

func (c *lossCluster) template(name string, flags ...string) {
	c.holdfast(append([]string{"template", "create", name, "--image", "box:1", "--memory", "128MiB"}, flags...)...)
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

const startServer = "sleep 600 >/dev/null 2>&1 &"

// guards P17
func TestGVisorAndNativeTellWhatADrainCosts(t *testing.T) {
	t.Parallel()
	c := startLossCluster(t)
	c.template("warns")
	c.template("fails", "--on-loss", "fail")
	c.template("guest", "--on-loss", "fail", "--runtime", "gvisor")
	warned, failed, guest := c.sandbox("warns", startServer), c.sandbox("fails", startServer), c.sandbox("guest", startServer)
	shared, busy := c.sandbox("fails", "echo text >/dev/shm/file"), c.sandbox("fails", "true")
	started, outcome := make(startedWriter), make(chan error, 1)
	go func() {
		outcome <- c.api.run(c.ctx, busy, "trap 'exit 1' TERM; echo started; sleep 600 & wait", started)
	}()
	<-started
	c.uncordon()

	c.contains(c.holdfast("nodes", "drain", c.victim.ID, "--move-after", "2s"), "workspaces may stay")
	node, err := c.cl.Node(c.ctx, c.victim.ID)
	c.ok(err)
	c.contains(fmt.Sprint(<-outcome), "the process was lost")
	if early := time.Until(*node.Drain.MoveAt); early > 0 {
		t.Errorf("a command was ended %v too early", early)
	}
	c.holdfast("nodes", "drain", c.victim.ID, "--wait")

	for _, box := range []e2bSandbox{failed, shared, busy} {
		c.expectLoss(box, "background processes")
	}
	c.ok(c.api.expect(c.ctx, guest, "ps | grep -c 'slee[p] 600'", "1\n"))
	c.ok(c.api.write(c.ctx, warned, "file", "text"))
	var output strings.Builder
	c.ok(c.api.run(c.ctx, warned, "cat file", &output))
	c.contains(output.String(), "holdfast: "+lossText, "\ntext")
	c.ok(c.api.expect(c.ctx, warned, "cat file", "text"))

	idle := c.sandbox("fails", "echo text >/tmp/file")
	c.holdfast("nodes", "undrain", c.victim.ID)
	c.holdfast("nodes", "drain", c.nodeOf(idle.ID).ID, "--wait")
	c.ok(c.api.expect(c.ctx, idle, "cat /tmp/file", "text\n"))
}

// guards P17
func TestGVisorAndNativeTellWhatAFailureCosts(t *testing.T) {
	t.Parallel()
	c := startLossCluster(t)
	c.template("patient")
	var saved, written, serving []e2bSandbox
	for _, runtime := range []string{"native", "gvisor"} {
		c.template(runtime, "--on-loss", "fail", "--runtime", runtime, "--lost-after", "3s")
		saved = append(saved, c.sandbox(runtime, "echo text >file"))
		written = append(written, c.sandbox(runtime, "true"))
		serving = append(serving, c.sandbox(runtime, startServer))
	}
	for i := range saved {
		for _, box := range []e2bSandbox{saved[i], written[i], serving[i]} {
			c.holdfast("workspace", "save", box.ID)
		}
		c.ok(c.api.expect(c.ctx, saved[i], "true", ""))
		c.holdfast("workspace", "save", saved[i].ID)
		read, err := c.api.open(c.ctx, "GET /files?path=file", nil, "X-Access-Token", saved[i].Token)
		c.ok(err)
		read.Close()
	}
	for _, box := range written {
		c.ok(c.api.write(c.ctx, box, "file", "text"))
	}
	c.ok(c.victim.Pause()) // so that the leader takes it for alive a little longer
	defer kill(t, c.victim)

	// This sandbox would wait 45 seconds for the node.
	created := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(c.ctx, 40*time.Second)
		defer cancel()
		var box e2bSandbox
		err := c.api.call(ctx, "POST /sandboxes", e2bBody{"templateID": "patient"}, &box)
		if err == nil {
			err = c.api.run(ctx, box, "true", io.Discard)
		}
		created <- err
	}()
	until(t, c.ctx, "the node to be lost", nodeState(c.cl, c.victim.ID, "lost"))
	c.uncordon()

	for i := range saved { // the first calls wait for the restart
		c.expectLoss(written[i], "changes to its files")
		c.expectLoss(serving[i], "background processes")
		c.ok(c.api.expect(c.ctx, saved[i], "cat file", "text\n"))
	}
	c.ok(<-created)
}
