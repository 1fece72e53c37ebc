package snakemake

import (
	"testing"

	"holdfast/client"
)

func TestRuleOverridesPreemptible(t *testing.T) {
	for value, want := range map[any]bool{1.0: true, true: true, 0.0: false, false: false} {
		spec := client.TaskSpec{Preemptible: !want}
		j := Job{Resources: map[string]any{"preemptible": value}}
		j.setLimits(&spec)
		if spec.Preemptible != want {
			t.Errorf("preemptible=%v gives %v", value, spec.Preemptible)
		}
	}
}
