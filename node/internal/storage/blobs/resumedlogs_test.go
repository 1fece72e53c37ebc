package blobs

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

func TestEarlierLogsOfResumedTasksAreStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLeader(t)
		preempted := func(resume bool) fsm.TaskID {
			spec := fsm.Spec{Command: []string{"true"}, Resume: resume, OutputLimitBytes: outputLimitBytes, Shape: fsm.Shape{Namespace: team, Preemptible: true}}
			encoded, err := fsm.Marshal(spec)
			s.ok(err)
			id := s.state.Must(fsm.CmdSubmit, fsm.Submit{Tasks: []fsm.Submission{{Shape: spec.Shape, Spec: encoded}}}).First
			s.state.Must(fsm.CmdAssign, fsm.Assign{Assignments: []fsm.Assignment{{Task: id, Attempt: 1, Node: statetest.NodeID}}})
			report := fsm.AttemptReport{Task: id, Attempt: 1, Result: fsm.AttemptResult{Reason: fsm.EndPreempted, StdoutBytes: 3}}
			s.state.Must(fsm.CmdReport, fsm.Report{Node: statetest.NodeID, Incarnation: 1, Reports: []fsm.AttemptReport{report}})
			return id
		}
		stored := func(id fsm.TaskID) string {
			task, _ := s.state.Task(id)
			r, err := s.OpenEarlierLog(t.Context(), task, 1, false, 0)
			s.ok(err)
			if r == nil {
				return "none"
			}
			text, err := io.ReadAll(r)
			s.ok(err)
			return string(text)
		}
		resumes, startsOver, late := preempted(true), preempted(false), preempted(true)
		worker := workerLogs{resumes: {"1,2"}, startsOver: {"all"}, late: {"unreadable"}}
		s.ReadLog = worker.read
		copier := s.resumedLogsDuty()
		expect := func(pause time.Duration, want string) {
			t.Helper()
			time.Sleep(pause)
			s.step(copier)
			if got := stored(resumes) + " " + stored(startsOver) + " " + stored(late); got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
		expect(0, "1,2 none none")
		worker[late] = [2]string{"new"}
		expect(logsRetry/2, "1,2 none none")
		expect(logsRetry, "1,2 none new")
	})
}
