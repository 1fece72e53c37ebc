package translate

import (
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/internal/slurm/stepd"
)

// An element that answered for its whole array would make the others look finished.
func TestElementKnowsOnlyItsOwnRow(t *testing.T) {
	self := &stepd.Self{Variables: map[string]string{"HOLDFAST_JOB_ID": "j7", "HOLDFAST_TASK_ID": "t9", "SLURM_ARRAY_TASK_ID": "3"}}
	for ids, want := range map[string]bool{
		"7_3": true, "7_3.batch": true, "1000000009": true,
		"": false, "7": false, "7_4": false, "7_[3-4]": false, "8_3": false, "7_3,8": false,
	} {
		refs, err := ParseRefs([]string{ids})
		if err != nil {
			t.Fatal(err)
		}
		if rows, known := OwnRows(self, refs); known != want || known && len(rows) != 1 {
			t.Errorf("%q: %d rows and %t, want %t", ids, len(rows), known, want)
		}
	}
}

func TestJobDescribesItself(t *testing.T) {
	start := time.Date(2026, 3, 1, 8, 0, 0, 0, time.Local)
	for name, c := range map[string]struct {
		late time.Duration
		want string
	}{
		"on time":   {time.Second, "EndTime=2026-03-01T09:00:00 NodeList=gpu1 StdOut=/lab/%N-7.out Nice=200 Requeue=1 BatchFlag=1 Restarts=2"},
		"suspended": {time.Minute, "EndTime=2026-03-01T09:01:00"},
	} {
		self := &stepd.Self{
			Settings: stepd.Settings{Requeue: true},
			Record:   stepd.Record{StartedAt: start, Node: "gpu1", Priority: 48, Limit: time.Hour, Deadline: start.Add(time.Hour + c.late).Unix()},
			Variables: map[string]string{
				"HOLDFAST_JOB_ID": "j7", "HOLDFAST_TASK_ID": "t9", "PWD": "/lab", "SLURM_JOB_STDOUT": "%N-%j.out", "SLURM_RESTART_COUNT": "2",
			},
		}
		rows, _ := OwnRows(self, []Ref{{Job: 7}})
		got := strings.Fields(strings.Join(DescribeSelf(self, rows[0]), " "))
		for field := range strings.FieldsSeq(c.want) {
			if !slices.Contains(got, field) {
				t.Errorf("%s: %s is not among %q", name, field, got)
			}
		}
	}
}
