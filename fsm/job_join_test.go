package fsm

import (
	"slices"
	"testing"
)

func (r *rig) joinedStep(name string, source int, own, theirs []int32) StepPlan {
	s := r.step(name, len(own), Need{Step: source, Each: true})
	s.KeyColumns, s.Joins = []string{"K"}, []Join{NewJoin(StepRef{Step: source}, own, theirs)}
	return s
}

func TestALostPartnerIsNamed(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("align", 3), r.step("count", 3, Need{Each: true}), r.joinedStep("merge", 0, []int32{1, 2}, []int32{2, 2, 1}))})
	r.runTask(1, 0)
	r.runTask(2, 1)
	r.runTask(3, 0)
	for _, v := range r.advanceJobs() {
		if e := (&StepPlan{Spec: v.SpecBytes}).Template().Element; v.Shape.Step.Step == 2 && *e != (JobElement{}) {
			t.Errorf("the only task with a key that can run has %+v", e)
		}
		r.runTask(v.ID, 0)
	}
	r.advanceJobs()
	steps := r.job(1).Steps
	if steps[1].Reason != "count[1] needs align[1], which failed" || steps[2].Reason != "merge[1] needs align[1], which failed" || steps[2].Succeeded != 1 {
		t.Errorf("%+v", steps)
	}
}

func TestADamagedJoinIsRefused(t *testing.T) {
	r := newJobRig(t, Limits{})
	for name, damage := range map[string]func(*Join){
		"cut":            func(j *Join) { j.Groups = j.Groups[:1] },
		"another size":   func(j *Join) { j.SourceSize++ },
		"no source":      func(j *Join) { j.Source.Step = 7 },
		"a large group":  func(j *Join) { *j = NewJoin(j.Source, []int32{1 << 30}, []int32{1, 1}) },
		"negative group": func(j *Join) { *j = NewJoin(j.Source, []int32{1}, []int32{-1, 1}) },
	} {
		plan := planOf(r.step("a", 2), r.joinedStep("b", 0, []int32{1}, []int32{1, 1}))
		damage(&plan.Steps[1].Joins[0])
		if got := r.do(CmdSubmitJob, SubmitJob{Plan: plan}); got.Code != CodeInvalid {
			t.Errorf("%s: %+v", name, got)
		}
	}
	if level := (&SubmitJob{Plan: planOf(StepPlan{KeyColumns: []string{"K"}})}).featureLevel(); level != KeysLevel {
		t.Errorf("a job with keys has level %d", level)
	}
}

// guards P10
func TestAGroupIsExaminedOnce(t *testing.T) {
	r := newJobRig(t, Limits{})
	one := slices.Repeat([]int32{1}, 1000)
	plan := planOf(r.step("a", len(one)), r.joinedStep("b", 0, one, one))
	pairings, err := plan.Pairings()
	if err != nil {
		t.Fatal(err)
	}
	tests := 0
	anyDependent := pairings.Of(1, Need{}).anyDependent(func(int) bool {
		tests++
		return false
	})
	for position := range one {
		anyDependent(position)
	}
	if tests != len(one) {
		t.Errorf("%d tests for %d elements", tests, len(one))
	}
}

func TestTasksStartInTheirOrder(t *testing.T) {
	r := newJobRig(t, Limits{})
	plan := planOf(r.step("a", 3), r.step("b", 3, Need{Each: true}))
	plan.Steps[0].MaxParallel = 1
	plan.Steps[0].SetOrder([]int32{2, 2, 0})
	if got := r.do(CmdSubmitJob, SubmitJob{Plan: plan}); got.Code != CodeInvalid || plan.featureLevel() != RolesLevel {
		t.Errorf("with a position twice: %+v, at level %d", got, plan.featureLevel())
	}
	plan.Steps[0].SetOrder([]int32{2, 0, 1})
	r.ok(CmdSubmitJob, SubmitJob{Plan: plan})
	r.runTask(1, 1)
	for queued := r.advanceJobs(); len(queued) > 0; queued = r.advanceJobs() {
		r.runTask(queued[0].ID, 0)
	}
	if b := r.job(1).Steps[1]; b.Succeeded != 2 || b.Reason != "b[2] needs a[2], which failed" {
		t.Errorf("%+v", b)
	}
}
