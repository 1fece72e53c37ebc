//go:build gvisor

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"holdfast/client"
)

type e2bBody = map[string]any

// e2b posts to E2B's API, and returns the ID of the sandbox or snapshot that the response names.
func (m *machines) e2b(path string, body e2bBody) string {
	m.Helper()
	key := client.E2BKey(m.cluster.AdminToken, "default")
	response, err := dialRaw(m.T, m.cluster, m.cluster.Nodes[0]).do(m.ctx, http.MethodPost, "/e2b"+path, body, "X-Api-Key", key, "Authorization", "")
	m.ok(err)
	if response.status >= http.StatusMultipleChoices {
		m.Fatalf("%s: %d %s", path, response.status, response.body)
	}
	if response.status == http.StatusNoContent {
		return ""
	}
	var named struct{ SandboxID, SnapshotID string }
	m.ok(json.Unmarshal(response.body, &named))
	return named.SandboxID + named.SnapshotID
}

func TestGVisorKeepsMemoryThroughE2B(t *testing.T) {
	m := startMachines(t, 1)
	m.holdfast("template", "create", "box", "--runtime", "gvisor", "--image", "box:1", "--memory", "128MiB",
		"--env", "HOLDFAST_START_COMMAND=echo started >>/starts", "--env", "HOLDFAST_READY_COMMAND=test -s /starts")
	// /dev/shm is part of the memory. The start command runs again where that was lost.
	expect := func(id, want string) {
		t.Helper()
		until(t, m.ctx, "the state of "+id, func(ctx context.Context) error {
			script := "cat /dev/shm/mark 2>/dev/null; cat /starts"
			r, err := m.cl.ExecWorkspace(ctx, id, client.ExecRequest{Command: []string{"sh", "-c", script}}, nil)
			if err == nil && r.Stdout != want {
				err = fmt.Errorf("it has %q, want %q", r.Stdout, want)
			}
			return err
		})
	}
	const kept, restarted = "marked\nstarted\n", "started\nstarted\n"

	id := m.e2b("/sandboxes", e2bBody{"templateID": "box", "timeout": 600})
	path := "/sandboxes/" + id
	m.sh(id, "echo marked >/dev/shm/mark", "")
	m.e2b(path+"/pause", e2bBody{})
	m.e2b(path+"/connect", e2bBody{"timeout": 600})
	expect(id, kept)

	for want, body := range map[string]e2bBody{kept: {}, restarted: {"memory": false}} {
		snapshot := m.e2b(path+"/snapshots", body)
		expect(m.e2b("/sandboxes", e2bBody{"templateID": snapshot, "timeout": 600}), want)
	}

	m.e2b(path+"/pause", e2bBody{"memory": false})
	m.e2b(path+"/connect", e2bBody{"timeout": 600})
	expect(id, restarted)
}
