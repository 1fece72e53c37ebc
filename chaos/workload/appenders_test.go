package workload

import (
	"strings"
	"testing"

	"holdfast/client"
)

func TestJudgeAppends(t *testing.T) {
	for _, c := range []struct {
		text  string
		lost  int
		fault string
	}{
		{"1 start\n1 work\n2 start\n2 end\n", 1, ""},
		{"1 start\n2 start\n2 end\n", 0, "after 0 reported losses"},
		{"1 start\n2 start\n1 work\n2 end\n", 1, "overlaps"},
		{"2 start\n2 start\n2 end\n", 1, "overlaps"},
		{"1 start\n1 end\n", 1, "to its end"},
		{"start\n", 0, "damaged"},
	} {
		_, faults := judgeAppends(c.text, &client.Task{State: "succeeded", Attempt: 2, Lost: c.lost})
		if got := strings.Join(faults, "; "); (got == "") != (c.fault == "") || !strings.Contains(got, c.fault) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
