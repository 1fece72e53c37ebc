package slurmcmd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/internal/slurm/translate"
)

// arrayServer has job 7, whose elements 1 to 3 are the tasks t1 to t3.
// Each listing takes the next of its states, such as "running queued failed", until only one is left.
type arrayServer struct {
	states []string
}

func (s *arrayServer) RoundTrip(r *http.Request) (*http.Response, error) {
	var body any = client.Task{ID: "t1", Job: "j7", ArrayIndex: new(int64(1))}
	if r.URL.Path == "/v1/job-records" {
		body = client.JobRecordList{Records: []client.JobRecord{s.nextRecord()}}
	}
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	err := json.NewEncoder(w).Encode(body)
	return w.Result(), err
}

func (s *arrayServer) nextRecord() client.JobRecord {
	record := client.JobRecord{Job: client.Job{ID: "j7", Steps: []client.JobStep{{Array: true}}}, Mine: true}
	record.Spec.Slurm, record.LastIndex = &client.SlurmJob{}, new(int64(3))
	for i, state := range strings.Fields(s.states[0]) {
		record.Started = append(record.Started, client.TaskRecord{ID: fmt.Sprint("t", i+1), Index: int64(i + 1), State: state})
	}
	if len(s.states) > 1 {
		s.states = s.states[1:]
	}
	return record
}

func (s *arrayServer) invocation(t *testing.T) *invocation {
	t.Helper()
	api, err := client.NewWithTransport(client.Config{UnixSocket: "unused"}, s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { api.Close() })
	return &invocation{api: api}
}

func TestWhichElementIsJoined(t *testing.T) {
	for _, c := range []struct {
		id, states, want string
	}{
		{"7", "running running running", "t3"},
		{"7", "running failed succeeded", "last element, 7_3, which does not run: name another, as in --jobid 7_1"},
		{"7", "failed failed succeeded", "has expired"},
		{"7_2", "running running running", "t2"},
		{"1000000001", "running running running", "t1"},
		{"7_[1-2]", "running running running", "2 running elements"},
	} {
		ref, err := translate.ParseRef(c.id)
		if err != nil {
			t.Fatal(err)
		}
		server := &arrayServer{[]string{c.states}}
		row, err := server.invocation(t).rowToJoin(t.Context(), ref)
		got := fmt.Sprint(err)
		if err == nil {
			got = row.Task.ID
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestStepThatEndsWithItsJobBlamesNoServer(t *testing.T) {
	lost, killed := client.ExecResult{Reason: "lost"}, client.ExecResult{Reason: "exit", ExitCode: 137}
	for _, c := range []struct {
		result client.ExecResult
		later  []string // the states of the elements after the step
		want   bool
	}{
		{lost, []string{"running running", "succeeded running"}, true},
		{lost, []string{"queued running"}, true},
		{killed, []string{"failed running"}, true},
		{killed, []string{"running failed", "failed failed"}, false},
		{client.ExecResult{Reason: "exit", ExitCode: 3}, []string{"succeeded running"}, false},
	} {
		server := &arrayServer{states: append([]string{"running queued"}, c.later...)}
		in := server.invocation(t)
		joined, err := in.rowToJoin(t.Context(), translate.Ref{Job: 7, Indexes: []int64{1}})
		if err != nil {
			t.Fatal(err)
		}
		if got := in.endedWithJob(t.Context(), joined, &c.result); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
