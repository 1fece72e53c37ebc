package run

import (
	"strings"
	"testing"

	"holdfast/chaos/fault"
	"holdfast/chaos/internal/fileload"
	"holdfast/chaos/scenario"
)

func TestBoundsOfFiles(t *testing.T) {
	needed := fault.Traffic{All: 300, Workers: 100}
	for want, res := range map[string]fileload.Result{
		"":           {Sent: fault.Traffic{All: 380, Workers: 129}},
		"1.33 times": {Sent: fault.Traffic{All: 400, Workers: 100}},
		"2.00 times": {Sent: fault.Traffic{All: 300, Workers: 200}},
		"task t1":    {Unfinished: []string{"task t1"}},
		"1 attempts": {Lost: 1},
		"1 commands": {Repeated: 1},
	} {
		got := strings.Join(missedByFiles(res, needed, scenario.Bounds{SentRatio: 1.3, Lost: new(0)}), "; ")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%+v missed %q, want %q", res, got, want)
		}
	}
}
