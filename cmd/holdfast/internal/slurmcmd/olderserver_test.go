package slurmcmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/slurm"
)

// withoutRoutes responds as a released server does to a later route.
type withoutRoutes struct{}

func (withoutRoutes) RoundTrip(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(http.StatusNotFound)
	err := json.NewEncoder(w).Encode(client.Problem{
		Type: client.ProblemPrefix + client.CodeNotFound, Title: "Not Found", Status: http.StatusNotFound,
		Detail: "no such path: GET /openapi.json lists them",
	})
	return w.Result(), err
}

func TestRequeueNamesTheReleaseThatItNeeds(t *testing.T) {
	api, err := client.NewWithTransport(client.Config{UnixSocket: "unused"}, withoutRoutes{})
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	in := &invocation{api: api}
	err = in.requeueRunning(t.Context(), []slurm.Row{{Job: &client.JobRecord{Job: client.Job{ID: "j7"}}, Task: &client.TaskRecord{ID: "t9"}}})
	if err == nil || lacksRoute(err) || !strings.Contains(err.Error(), "0.12.0") {
		t.Errorf("got %v", err)
	}
}
