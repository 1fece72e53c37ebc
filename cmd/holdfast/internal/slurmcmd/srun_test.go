package slurmcmd

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/slurm"
)

// withoutGetTask shows a running job, and refuses its task. It gives up on a caller that asks again.
type withoutGetTask struct {
	refused bool
	giveUp  func()
}

func (s *withoutGetTask) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if strings.HasPrefix(r.URL.Path, "/v1/jobs/") {
		step := client.JobStep{Task: "t9"}
		step.Tasks.Running = 1
		w.Header().Set("Content-Type", "application/json")
		err := json.NewEncoder(w).Encode(client.Job{ID: "j7", State: "running", Steps: []client.JobStep{step}})
		return w.Result(), err
	}
	if s.refused {
		s.giveUp()
		return nil, context.Canceled
	}
	s.refused = true
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(http.StatusForbidden)
	err := json.NewEncoder(w).Encode(client.Problem{
		Type: client.ProblemPrefix + client.CodeForbidden, Title: "Not allowed", Status: http.StatusForbidden,
		Detail: "the scopes of this credential do not include get-task",
	})
	return w.Result(), err
}

func TestWaitForAStartEndsIfTheTaskMayNotBeRead(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	api, err := client.NewWithTransport(client.Config{UnixSocket: "unused"}, &withoutGetTask{giveUp: cancel})
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	app := &cli.App{Env: func(string) (string, bool) { return "", false }}
	app.Dotenv = func() (map[string]string, error) { return nil, nil }
	in := &invocation{App: app, api: api, given: slurm.Options{{Name: "quiet"}}}
	if _, err := in.awaitStart(ctx, "j7"); !client.IsForbidden(err) || !strings.Contains(err.Error(), "get-task") {
		t.Errorf("got %v", err)
	}
}
