package manager

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/fsm"
)

// records follows the cursors, and describes each record in a line.
func (r *rig) records(t *testing.T, q RecordQuery) (lines []string) {
	t.Helper()
	for {
		page, err := r.Records(t.Context(), r.caller, q)
		if err != nil {
			t.Fatal(err)
		}
		for _, record := range page.Records {
			line := fmt.Sprintf("%s pending %s cancelled %s", record.ID, record.Pending, record.Cancelled)
			for _, task := range record.Started {
				line += fmt.Sprintf(" %d:%s:%d", task.Index, task.State, task.ExitCode)
			}
			lines = append(lines, line)
		}
		if page.Cursor == "" {
			return lines
		}
		q.Cursor = page.Cursor
	}
}

func TestRecordsAccountForEveryElement(t *testing.T) {
	r := newRig(t)
	array := r.submit(t, step("a", func(s *client.StepSpec) { s.Array, s.Labels = "1-9%3", map[string]string{"kind": "x"} }))
	r.finish(fsm.AttemptResult{Reason: fsm.EndExit, ExitCode: 3})
	cmd, err := PlanCancel(array, &client.JobSelection{Indexes: "2,6-7"})
	if err != nil {
		t.Fatal(err)
	}
	r.state.Must(fsm.CmdCancelElements, cmd)
	held := r.submitJob(t, client.JobSpec{Held: true, Steps: []client.StepSpec{step("a", nil)}})
	if held.Steps[0].Active != 0 {
		t.Fatal("a job that was submitted as held has a task")
	}
	r.state.Must(fsm.CmdCancelJob, fsm.JobRef{ID: held.ID})
	r.submit(t, step("a", nil), step("b", nil))
	ann := r.caller
	r.caller = r.signIn(t, "bob") // whose tasks ann may not read
	r.submit(t, step("a", nil))
	r.caller = ann

	first, second := "j1 pending 3-5,8-9 cancelled 2,6-7 1:failed:3", "j2 pending  cancelled 0"
	for name, c := range map[string]struct {
		query RecordQuery
		want  []string
	}{
		"all":        {RecordQuery{}, []string{second, first}},
		"a label":    {RecordQuery{Label: "kind"}, []string{first}},
		"IDs":        {RecordQuery{IDs: []fsm.JobID{2, 2, 4, 99}}, []string{second}},
		"since":      {RecordQuery{Since: time.Now().AddDate(100, 0, 0)}, []string{first}},
		"unfinished": {RecordQuery{Unfinished: true}, []string{"j1 pending 3-5,8-9 cancelled "}},
	} {
		if got := r.records(t, c.query); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestRecordsContinueALargeArray(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	r := newRig(t)
	r.submit(t, step("a", nil))
	r.submit(t, step("a", func(s *client.StepSpec) { s.Array = "1-300000%1" }))
	for _, q := range []RecordQuery{{}, {IDs: []fsm.JobID{1, 2}}} {
		got := r.records(t, q)
		var split int
		if _, err := fmt.Sscanf(got[0], "j2 pending 1-%d", &split); err != nil {
			t.Fatal(got, err)
		}
		if want := []string{got[0], fmt.Sprintf("j2 pending %d-300000 cancelled ", split+1), "j1 pending 0 cancelled "}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestRecordsAreRefusedRatherThanAllHidden(t *testing.T) {
	r := newRig(t)
	scoped := r.signIn(t, "ann")
	scoped.Scopes = []string{"list-job-records", "submit-task"}
	if page, err := r.Records(t.Context(), scoped, RecordQuery{}); err != nil || len(page.Records) > 0 {
		t.Errorf("the empty queue is %+v, %v", page, err)
	}
	r.submit(t, step("a", func(*client.StepSpec) {}))
	if page, err := r.Records(t.Context(), scoped, RecordQuery{}); err == nil || !strings.Contains(err.Error(), "get-task") {
		t.Errorf("without get-task, the queue is %+v, %v", page, err)
	}
	if page, err := r.Records(t.Context(), r.signIn(t, "bob"), RecordQuery{}); err != nil || len(page.Records) > 0 {
		t.Errorf("a colleague sees %+v, %v", page, err)
	}
}
