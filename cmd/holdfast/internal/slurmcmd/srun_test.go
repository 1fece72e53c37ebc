package slurmcmd

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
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
	in := &invocation{App: app, api: api, given: translate.Options{{Name: "quiet"}}}
	if _, err := in.awaitTask(ctx, "j7", in.isLive); !client.IsForbidden(err) || !strings.Contains(err.Error(), "get-task") {
		t.Errorf("got %v", err)
	}
}

// startingJob is job j7, whose task has a node. It treats each request for the step as the next of its outcomes says.
type startingJob struct {
	outcomes []string // run, slow, refuse or cut

	mu       sync.Mutex
	requests []string
}

func (s *startingJob) note(request string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, request)
}

func (s *startingJob) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	var body any
	switch r.URL.Path {
	case "/v1/jobs/j7":
		s.note("job")
		step := client.JobStep{Task: "t9"}
		step.Tasks.Running = 1
		body = client.Job{ID: "j7", State: "running", Steps: []client.JobStep{step}}
	case "/v1/tasks/t9":
		s.note("get")
		body = json.RawMessage(`{"live":{}}`)
	default:
		return s.exec(w, r)
	}
	err := json.NewEncoder(w).Encode(body)
	return w.Result(), err
}

func (s *startingJob) exec(w *httptest.ResponseRecorder, r *http.Request) (*http.Response, error) {
	var req client.ExecRequest
	if err := json.NewDecoder(r.Body).Decode(&req); err != nil {
		return nil, err
	}
	if req.Command[0] != stepd.Program {
		s.note("finish")
		_, err := io.WriteString(w, "{}")
		return w.Result(), err
	}
	outcome := s.outcomes[0]
	s.outcomes = s.outcomes[1:]
	s.note(outcome)
	refuse := func(status int, code string) (*http.Response, error) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(status)
		err := json.NewEncoder(w).Encode(client.Problem{Type: client.ProblemPrefix + code, Title: code, Status: status})
		return w.Result(), err
	}
	switch outcome {
	case "refuse":
		return refuse(http.StatusConflict, client.CodeConflict)
	case "cut":
		return w.Result(), nil
	case "slow":
		time.Sleep(2 * time.Second)
	}
	_, err := io.WriteString(w, "{}\n"+`{"result":{}}`+"\n")
	return w.Result(), err
}

func TestStepIsRequestedAgainOnlyIfItHasNotRun(t *testing.T) {
	for _, c := range []struct {
		outcomes, requests string
		fails              bool
	}{
		{outcomes: "run", requests: "job run finish"},
		{outcomes: "slow", requests: "job slow job finish"}, // it asks why the job waits
		{outcomes: "refuse run", requests: "job refuse job get run finish"},
		{outcomes: "refuse refuse", requests: "job refuse job get refuse", fails: true},
		{outcomes: "cut refuse", requests: "job cut refuse", fails: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := &startingJob{outcomes: strings.Fields(c.outcomes)}
			api, err := client.NewWithTransport(client.Config{UnixSocket: "unused", Retry: client.Retries{Attempts: 1}}, server)
			if err != nil {
				t.Fatal(err)
			}
			defer api.Close()
			app := &cli.App{Err: io.Discard, Env: func(string) (string, bool) { return "", false }}
			app.Dotenv = func() (map[string]string, error) { return nil, nil }
			in := &invocation{App: app, command: srun(), api: api}
			_, err = in.runStep(t.Context(), "j7")
			if got := strings.Join(server.requests, " "); got != c.requests || (err != nil) != c.fails {
				t.Errorf("%s: got the requests %q and %v", c.outcomes, got, err)
			}
		})
	}
}
