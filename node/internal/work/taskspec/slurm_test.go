package taskspec

import (
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

func TestExclusiveJobBlocksOnlyWhatItsQuotaCounts(t *testing.T) {
	s := statetest.New(t)
	s.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{
		ID: statetest.NodeID, Addr: "127.0.0.1:1", CPUMillis: 6500, MemoryBytes: 1 << 30, Incarnation: 2, FeatureLevel: fsm.FeatureLevel,
	}})
	s.Must(fsm.CmdCloseNode, fsm.CloseNode{Node: statetest.NodeID, Closed: true})
	s.Must(fsm.CmdPutNamespace, fsm.PutNamespace{Name: "lab", Quota: fsm.Quota{CPUMillis: 8000}})
	asked := &client.JobSpec{Steps: []client.StepSpec{{TaskSpec: client.TaskSpec{Slurm: &client.SlurmJob{Exclusive: true}}}}}
	for name, c := range map[string]struct {
		shape fsm.Shape
		want  fsm.Sharing
	}{
		"no quota":       {fsm.Shape{CPUMillis: 2000}, fsm.Exclusive},
		"a larger node":  {fsm.Shape{Namespace: "lab", CPUMillis: 2000}, fsm.Shared},
		"all whole CPUs": {fsm.Shape{Namespace: "lab", CPUMillis: 6000}, fsm.Exclusive},
		"other nodes":    {fsm.Shape{Namespace: "lab", CPUMillis: 2000, Constraints: []fsm.Constraint{{Key: "small", Op: fsm.Exists}}}, fsm.Exclusive},
	} {
		spec := fsm.Spec{Shape: c.shape}
		spec.Shape.Sharing = fsm.Exclusive
		if p := admitSlurm(&Admitter{Host: s.Host()}, "", &spec, ""); p != nil {
			t.Fatal(p)
		}
		encoded, _ := fsm.Marshal(spec)
		warnings := ExclusiveWarnings(asked, &fsm.JobPlan{Steps: []fsm.StepPlan{{Spec: encoded}}})
		if spec.Shape.Sharing != c.want || (len(warnings) > 0) != (c.want == fsm.Shared) {
			t.Errorf("%s: sharing %d, want %d; warnings %q", name, spec.Shape.Sharing, c.want, warnings)
		}
	}
}
