package pools

import (
	"testing"
	"time"

	"holdfast/fsm"
)

func TestWorkWithDevicesGoesToAPoolThatHasThem(t *testing.T) {
	r := newRig(t)
	r.start("a", "small", gib)
	r.start("b", "large", gib, fsm.DeviceOffer{Units: "gpu=8", PerTask: "gpu=2", ReservePercent: 50}.Abilities()...)
	r.remove("a")
	r.remove("b")
	two, four := &fsm.Shape{CPUMillis: 10, Devices: "gpu=2"}, &fsm.Shape{CPUMillis: 10, Devices: "gpu=4"}
	pools := All(r.State.State)
	if got, want := pools[1].Misfit(four), "have 2 gpu devices, the task wants 4"; got != want {
		t.Errorf("the misfit is %q, want %q", got, want)
	}
	if pools[1].Misfit(&fsm.Shape{CPUMillis: 600}) == "" {
		t.Error("a task without a device fits into what the workers keep")
	}
	waiting := map[string]string{}
	for _, g := range group(pools, []fsm.Demand{{Shape: two, Tasks: 3}, {Shape: shape(10), Tasks: 1}}, time.Time{}) {
		waiting[g.Pool+"/"+g.Abilities] = g.Waiting.Devices.Get().String()
	}
	if len(waiting) != 2 || waiting["large/device:gpu"] != "gpu=6" || waiting["small/"] != "" {
		t.Errorf("the demand is %v", waiting)
	}
}

func TestPoolGivesUpItsDefaultReserveOnlyIfNoOtherCouldRunTheTask(t *testing.T) {
	r := newRig(t)
	r.start("a", "small", 8*gib, fsm.DeviceOffer{Units: "t4=1", ReservePercent: 50, ReserveIsDefault: true}.Abilities()...)
	large := &fsm.Shape{MemoryBytes: 6 * gib}
	if misfit := r.small().Misfit(large); misfit != "" {
		t.Errorf("its workers %s", misfit)
	}
	r.start("b", "large", 8*gib)
	if pool, _ := For(All(r.State.State), large); pool.Name != "large" {
		t.Errorf("the task counts for the pool %s", pool.Name)
	}
}
