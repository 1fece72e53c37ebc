//go:build gvisor

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
	"holdfast/client"
)

func TestGVisorComesBackWithoutARestart(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	installed := filepath.Dir(cmp.Or(os.Getenv(cluster.RaceBinaryEnv), program))
	link := filepath.Join(scratch(t), "installed")
	if err := os.Symlink(installed, link); err != nil {
		t.Fatal(err)
	}
	m := startMachines(t, 1, "HOLDFAST_SANDBOX_GVISOR="+link+"/gvisor")
	m.ok(os.Remove(link))
	m.ok(os.Remove(filepath.Join(m.cluster.Nodes[0].Dir, "gvisor-agent")))
	task, err := m.cl.Submit(m.ctx, client.TaskSpec{Command: []string{"true"}, Image: "box:1", Runtime: "gvisor"})
	m.ok(err)
	until(t, m.ctx, "the problem", func(context.Context) error {
		status := m.holdfast("cluster", "status")
		if !strings.Contains(status, "gVisor no longer works") || !strings.Contains(status, "runsc: no such file") {
			return fmt.Errorf("the status is %s", status)
		}
		return nil
	})
	m.holdfast("run", "--", "true")

	m.ok(os.Symlink(installed, link))
	task, err = m.cl.Wait(m.ctx, task.ID)
	m.ok(err)
	if task.State != "succeeded" {
		t.Errorf("%+v, %+v", task, task.Result)
	}
}
