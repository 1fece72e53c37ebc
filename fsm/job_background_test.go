package fsm

import "testing"

func TestStoredJobFollowsTheDefaultForBackgroundProcesses(t *testing.T) {
	for _, declines := range []bool{false, true} {
		r := newJobRig(t, Limits{})
		step := r.step("a", 2)
		step.Spec, _ = Marshal(Spec{Command: []string{"true"}, KillBackground: declines, Shape: Shape{CPUMillis: 500}})
		step.MaxParallel = 1
		r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
		r.ok(CmdPutNamespace, PutNamespace{Name: DefaultNamespace, Update: true, Quota: Quota{DefaultAwaitBackground: true}})
		r.runTask(1, 0)
		var got Spec
		if err := Unmarshal(r.advanceJobs()[0].SpecBytes, &got); err != nil || got.AwaitBackground == declines {
			t.Errorf("%+v, %v", got, err)
		}
	}
}

func TestDefaultForBackgroundProcessesNeedsItsLevel(t *testing.T) {
	c := PutNamespace{Quota: Quota{DefaultAwaitBackground: true, Reclaim: true}}
	if got := c.featureLevel(); got != 12 {
		t.Errorf("it needs level %d", got)
	}
}

func TestWorkspaceGetsNoDefaultForBackgroundProcesses(t *testing.T) {
	if (Quota{DefaultAwaitBackground: true}).AwaitsBackground(&Spec{Workspace: "dev"}) {
		t.Error("it got a setting that is only for tasks")
	}
}
