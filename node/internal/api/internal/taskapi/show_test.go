package taskapi

import (
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/statetest"
)

func TestSlurmElementShowsWhatItLeavesToItsJob(t *testing.T) {
	state := statetest.New(t)
	comment := strings.Repeat("x", 2000)
	spec, err := fsm.Marshal(&fsm.Spec{
		Shape:   fsm.Shape{CPUMillis: 1000, MemoryBytes: 64 << 20, Labels: []fsm.Label{{Key: fsm.SlurmLabel, Value: "batch"}}},
		Command: []string{"sbatch"}, Env: []string{"SLURM_JOB_COMMENT=" + comment}, Slurm: &fsm.SlurmJob{},
		Secrets: []fsm.Secret{{Name: "slurm.0", Value: []byte("private")}},
	})
	if err != nil {
		t.Fatal(err)
	}
	steps := []fsm.StepPlan{{Name: "main", Spec: spec, Array: []fsm.IndexRange{{Count: 1}}}}
	state.Must(fsm.CmdSubmitJob, fsm.SubmitJob{Plan: fsm.JobPlan{Namespace: fsm.DefaultNamespace, Steps: steps}})
	element := state.List(fsm.Filter{})[0]

	shown, err := showTask(state, new(pipeline.Caller), element, true)
	if err != nil {
		t.Fatal(err)
	}
	if shown.Spec.Env["SLURM_JOB_COMMENT"] != comment {
		t.Errorf("its variables are %v", shown.Spec.Env)
	}
	if s := shown.Spec.Secrets; len(s) != 1 || s[0].Name != "slurm.0" || len(s[0].Value)+len(s[0].ValueBase64) > 0 {
		t.Errorf("its secrets are %+v, want only a name", s)
	}
	if stored, charged := len(element.SpecBytes), shownSpecBytes(state, element); stored >= len(comment) || charged < len(comment) {
		t.Errorf("it stores %d bytes, and a page is charged %d", stored, charged)
	}
}
