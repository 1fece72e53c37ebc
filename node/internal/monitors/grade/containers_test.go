package grade

import (
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

func TestContainersBesideOtherTenants(t *testing.T) {
	in := func(namespace string, as *fsm.RunAs) *fsm.Spec {
		return &fsm.Spec{Shape: fsm.Shape{Namespace: namespace}, RunAs: as}
	}
	account := &fsm.RunAs{}
	for other, want := range map[*fsm.Spec]string{
		in("lab", account): client.CheckPassed, in(home, nil): client.CheckPassed,
		in("lab", nil): client.CheckFailed, in("other", account): client.CheckFailed,
	} {
		v := judge(func() string {
			requireOneTenant("n1", []*fsm.Spec{in("lab", account), other})
			return "alone"
		})
		if v.Status != want {
			t.Errorf("beside %+v: %+v", other, v)
		}
	}
}

func TestContainersEarnNothingUnlessOffered(t *testing.T) {
	p := &probe{run: &run{Service: &Service{host: statetest.New(t).Host()}}, ctx: t.Context()}
	if v := judge(func() string { return checkContainers(p) }); v.Status != client.CheckNotApplicable {
		t.Errorf("got %+v", v)
	}
}
