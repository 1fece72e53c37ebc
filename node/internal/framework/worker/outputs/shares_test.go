package outputs

import (
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/framework/worker"
)

// guards P10: nor do many attempts of one namespace fill the directory together.
func TestRunningOutputsHaveAShare(t *testing.T) {
	s := open(t, Config{MaxBytes: 100_000})
	var tasks fsm.TaskID
	write := func(namespace string, thousands int) worker.Output {
		tasks++
		o := create(t, s, tasks, 0)
		o.(*recorder).SetNamespace(namespace)
		for range thousands {
			put(t, o.Stdout(), strings.Repeat("x", 1000))
			o.(*recorder).flushNow()
		}
		return o
	}
	hogs := []worker.Output{write("flood", 45), write("flood", 45), write("flood", 45)}
	if sum := write("other", 15).Finish(); sum.Truncated {
		t.Errorf("another namespace's output was cut: %s", sum.Problem)
	}
	if sum := hogs[2].Finish(); !strings.Contains(sum.Problem, "share") || !sum.CrowdedOut || sum.DiskFailed {
		t.Errorf("the last of the flood kept %d bytes: %q", sum.StdoutBytes, sum.Problem)
	}
	hogs[0].Finish()
	hogs[1].Finish()
	if sum := write("flood", 45).Finish(); sum.Truncated {
		t.Errorf("finished attempts still count: %s", sum.Problem)
	}
}
