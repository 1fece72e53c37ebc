package translate

import (
	"testing"
	"time"
)

func TestStatesOfAPeriod(t *testing.T) {
	for _, c := range []struct {
		state    string
		from, to time.Duration // seconds before the job's end; it ran for 90
		want     int
	}{
		{Running, 60, 30, 1}, {Running, 200, 100, 0}, {Pending, 200, 100, 1}, {Pending, 60, 0, 0},
		{Timeout, 60, 30, 0}, {Timeout, 60, 0, 1}, {Completed, 60, 0, 0},
	} {
		rows := testRows(t, nil)[:1]
		end := rows[0].end()
		rows[0].Job.SubmittedAt = end.Add(-time.Hour)
		if got := InStates(rows, []string{c.state}, end.Add(-c.from*time.Second), end.Add(-c.to*time.Second)); len(got) != c.want {
			t.Errorf("%+v: got %d rows", c, len(got))
		}
	}
}

func TestQuestionsAboutSteps(t *testing.T) {
	if !AsksAboutSteps(nil, []Ref{{Step: "0"}}) || !AsksAboutSteps(Options{{Name: "format", Value: "jobid,derived"}}, nil) {
		t.Error("a failed step would pass for a success without a warning")
	}
	if AsksAboutSteps(nil, []Ref{{}, {Step: "batch"}}) {
		t.Error("a job and its script are recorded")
	}
}
