package taskspec

import (
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

func TestSlurmJobOutlastsAnOutage(t *testing.T) {
	state := statetest.New(t)
	for _, c := range []struct {
		label                string
		namespace, age, want time.Duration
	}{
		{fsm.SlurmLabel, 0, 0, 5 * time.Minute},
		{fsm.SlurmLabel, 0, 5 * time.Hour, 30 * time.Minute},
		{fsm.SlurmLabel, 10 * time.Second, 0, 10 * time.Second},
		{"other", 0, 0, 0},
	} {
		spec := &fsm.Spec{Shape: fsm.Shape{Labels: []fsm.Label{{Key: c.label, Value: "batch"}}}}
		if p := holdToCaps(fsm.Namespace{Quota: fsm.Quota{DefaultLostAfter: c.namespace}}, spec, ""); p != nil {
			t.Fatal(p)
		}
		if p := admitCaps(&Admitter{Host: state.Host()}, "", spec, ""); p != nil {
			t.Fatal(p)
		}
		if got := state.ToleranceOf(&fsm.TaskView{Shape: &spec.Shape}).At(c.age); got != c.want {
			t.Errorf("%+v: it tolerates %v", c, got)
		}
	}
}
