package manager

import (
	"cmp"
	"slices"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
)

func TestListFiltersBeforeItPages(t *testing.T) {
	r := newRig(t)
	for _, name := range []string{"train-1", "test-1", "train-2", "test-2", "train-3"} {
		j := r.submitJob(t, client.JobSpec{Name: name, Steps: []client.StepSpec{step("a", nil)}})
		if name == "train-2" {
			r.state.Must(fsm.CmdCancelJob, fsm.JobRef{ID: j.ID})
		}
	}
	for name, c := range map[string]struct {
		query Query
		pages [][]string
	}{
		"all":               {Query{}, [][]string{{"train-3", "test-2"}, {"train-2", "test-1"}, {"train-1"}}},
		"a part of a name":  {Query{Search: "TRAIN"}, [][]string{{"train-3", "train-2"}, {"train-1"}}},
		"a full last page":  {Query{Search: "test"}, [][]string{{"test-2", "test-1"}}},
		"a state":           {Query{State: "cancelled"}, [][]string{{"train-2"}}},
		"a schedule":        {Query{Schedule: "nightly"}, [][]string{nil}},
		"another namespace": {Query{Namespace: "other"}, [][]string{nil}},
	} {
		q := c.query
		q.Namespace = cmp.Or(q.Namespace, fsm.DefaultNamespace)
		q.Limit = 2
		for i, want := range c.pages {
			page, err := r.List(t.Context(), r.caller, q)
			if err != nil {
				t.Fatalf("%s, page %d: %v", name, i+1, err)
			}
			var got []string
			for _, j := range page.Jobs {
				got = append(got, j.Name)
			}
			isLast := i == len(c.pages)-1
			if !slices.Equal(got, want) || isLast != (page.Cursor == "") {
				t.Errorf("%s, page %d: got %v with the cursor %q, want %v", name, i+1, got, page.Cursor, want)
			}
			q.Cursor = page.Cursor
		}
	}
}

func TestListRefusesWhatIsNoCursor(t *testing.T) {
	r := newRig(t)
	j := r.submitJob(t, client.JobSpec{Steps: []client.StepSpec{step("a", nil)}})
	cursor := j.ID.Key()
	for _, bad := range []string{"xyz", "6", j.ID.String(), cursor[:15], cursor[:15] + "g", "0" + cursor[1:]} {
		_, err := r.List(t.Context(), r.caller, Query{Namespace: fsm.DefaultNamespace, Limit: 2, Cursor: bad})
		if err == nil || problem.From(err).Code() != client.CodeInvalid {
			t.Errorf("%q: got %v", bad, err)
		}
	}
}

func TestListSaysWhyAJobHasNoRunningTask(t *testing.T) {
	r := newRig(t)
	first := r.submitJob(t, client.JobSpec{Steps: []client.StepSpec{step("a", nil)}})
	r.submitJob(t, client.JobSpec{Steps: []client.StepSpec{step("b", func(s *client.StepSpec) { s.Needs = []string{first.ID.String()} })}})
	cancelled := r.submitJob(t, client.JobSpec{Steps: []client.StepSpec{step("c", nil)}})
	r.state.Must(fsm.CmdCancelJob, fsm.JobRef{ID: cancelled.ID})
	page, err := r.List(t.Context(), r.signIn(t, "bob"), Query{Namespace: fsm.DefaultNamespace, Limit: 3})
	if err != nil {
		t.Fatal(err)
	}
	ended, waiting, queued := page.Jobs[0], page.Jobs[1], page.Jobs[2]
	if ended.WaitingFor != nil || !waiting.WaitingFor.Is(client.WaitNeeds) {
		t.Errorf("the cancelled job waits for %+v, and the dependent for %+v", ended.WaitingFor, waiting.WaitingFor)
	}
	if queued.State != "running" || !queued.WaitingFor.Is(client.WaitNoNode, client.WaitTurn) {
		t.Errorf("the job with a queued task is %s, and waits for %+v", queued.State, queued.WaitingFor)
	}
}
