package slurm

import (
	"testing"

	"holdfast/sandbox/supervisor"
)

// An element that answered for its whole array would make the others look finished.
func TestElementKnowsOnlyItsOwnRow(t *testing.T) {
	self := &supervisor.Self{Variables: map[string]string{"HOLDFAST_JOB_ID": "j7", "HOLDFAST_TASK_ID": "t9", "SLURM_ARRAY_TASK_ID": "3"}}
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
