//go:build gvisor

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
)

// A task takes the node's memory while a detached job awaits a response. Nobody uses the workspace again.
func TestGVisorSuspendedWorkGoesOn(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	s := startSleepers(t, 1, 256)
	calls, respond := make(chan string, 2), make(chan struct{})
	model := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls <- r.URL.Path
		select {
		case <-respond:
			fmt.Fprint(w, "reply")
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(model.Close)
	expectCall := func(want string) {
		t.Helper()
		select {
		case got := <-calls:
			s.contains(got, want)
		case <-s.ctx.Done():
			t.Fatalf("no call of %s", want)
		}
	}
	s.createMachine("agent", "--allow-host", model.Listener.Addr().String())
	s.createMachine("empty")
	const job = `mkdir /m; mount -t tmpfs m /m; head -c 32m /dev/urandom >/m/ballast; reply=$(wget -qO- $0/first); sleep 6; wget -qO- $0/$reply`
	_, err := s.cl.StartProcess(s.ctx, "agent", client.ProcessRequest{Command: []string{"sh", "-ec", job, model.URL}})
	s.ok(err)
	expectCall("/first")

	task := runOn(t, s.ctx, s.cl, s.cluster, s.cluster.Nodes[0], client.TaskSpec{Command: []string{"sleep", "600"}, Resources: client.Resources{MemoryBytes: 232 << 20}})
	awaitNotice := func(name, want string) {
		until(t, s.ctx, "the sleep of "+name, func(context.Context) error {
			if w := s.workspace(name); !w.Asleep || !strings.Contains(w.Notice, want) {
				return fmt.Errorf("it is %s: %s", w.State, w.Notice)
			}
			return nil
		})
	}
	awaitNotice("empty", "memory")
	close(respond)
	awaitNotice("agent", "resumes by itself")
	s.holdfast("cancel", task.ID)
	expectCall("/reply")
	if !s.workspace("empty").Asleep {
		t.Error("a workspace without processes has resumed")
	}
}
