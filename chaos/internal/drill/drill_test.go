package drill

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/scenario"
)

func TestJudge(t *testing.T) {
	for name, c := range map[string]struct{ lines, want string }{
		"one after the other":   {"j1 t1.1 start,j1 t1.1 work,j2 t2.1 start,j2 t2.1 end", ""},
		"an overlap":            {"j1 t1.1 start,j2 t2.1 start,j2 t2.1 end,j1 t1.1 work", "wrote after"},
		"a silent repeat":       {"j1 t1.1 start,j1 t1.1 end,j1 t1.2 start", "ran 2 times"},
		"a repeat that is told": {"j3 t3.1 start,j3 t3.2 start", ""},
		"one repeat too many":   {"j3 t3.1 start,j3 t3.2 start,j3 t3.3 start", "ran 3 times"},
		"a damaged line":        {"j1 start", "damaged"},
	} {
		got := judge(strings.ReplaceAll(c.lines, ",", "\n")+"\n", map[string]int{"j3": 1})
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestScenariosKnowEveryDrill(t *testing.T) {
	if have, known := slices.Sorted(maps.Keys(drills)), slices.Sorted(maps.Keys(scenario.DrillWorkers)); !slices.Equal(have, known) {
		t.Errorf("the drills are %v, and scenarios know %v", have, known)
	}
}

func TestJudgeResponses(t *testing.T) {
	for responses, want := range map[string]string{
		"t1.1 2,t1.1 1,t1.1 2": "",
		"t1.1 1,t1.2 1,t1.2 1": "the last reached",
		"t1.1 1,t1.1 1,t1.1 1": "counted 1 users, want 2",
		"t1.1 1,t1.1 3,t1.1 3": "counted 3 users, want 2",
		"t1.1 1,t1.1 1":        "2 results",
	} {
		got := judgeResponses(strings.Split(responses, ","), 2)
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: %q", responses, got)
		}
	}
}
