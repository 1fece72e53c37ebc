package fsm

import (
	"slices"
	"testing"
)

func TestModelIsBusyWhileAnyTaskHoldsIt(t *testing.T) {
	r := newGPURig(t, "gpu=2,gpu-model-a=1,gpu-model-b=1")
	fits := func(wanted Devices) bool {
		return slices.ContainsFunc(r.s.PlanView(0, 0).Workers, func(w WorkerView) bool { return w.HasRoom(&Shape{Devices: wanted}) })
	}
	anyModel := r.submit(oneGPU)
	r.startWith(anyModel, Unit{"first", "gpu=1,gpu-model-a=1"})
	if fits("gpu=1,gpu-model-a=1") || !fits("gpu=1,gpu-model-b=1") || r.s.HoldingsOn("w")[0].Shape.Devices != "gpu=1,gpu-model-a=1" {
		t.Errorf("the workers are %+v", r.s.PlanView(0, 0).Workers)
	}
	r.report(anyModel, 1, "w", AttemptResult{Reason: EndExit})
	if !fits("gpu=1,gpu-model-a=1") {
		t.Error("the model is still busy")
	}
}

func TestGPUUnderAnotherNameCountsAgainstTheQuota(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdPutNamespace, PutNamespace{Name: "ml", Quota: Quota{Devices: "gpu=1"}})
	shape := Shape{Namespace: "ml", Devices: "a100=1"}
	first, second := r.submitSpec(shape), r.submitSpec(shape)
	r.offer("w", DeviceOffer{Units: "a100=2", OtherGPUs: "a100=2"})
	for _, id := range []TaskID{first, second, first, second} {
		r.assign(id, 1, "w")
	}
	if r.task(first).State != Running || r.task(second).State != Queued {
		t.Fatalf("the usage is %+v", r.s.NamespaceUsage("ml"))
	}
	r.ok(CmdPostponeAttempt, PostponeAttempt{Task: first, Attempt: 1, Message: "outage"})
	if r.assign(second, 1, "w") {
		t.Error("a stopping attempt does not count")
	}
	r.report(first, 1, "w", AttemptResult{Reason: EndCancelled})
	if !r.assign(second, 1, "w") {
		t.Errorf("the usage is still %+v", r.s.NamespaceUsage("ml"))
	}
	replay(t, r, len(r.log)-2)
}

func TestUpdateOfDevices(t *testing.T) {
	r := newJobRig(t, Limits{})
	for change, want := range map[Devices]Devices{
		"gpu=2": "gpu=2,kvm=1", "gpu=2,gpu-model-b=2": "gpu=2,gpu-model-b=2,kvm=1", "gpu=-1": "kvm=1", "kvm=-1": "gpu=1,gpu-model-a=1",
	} {
		id := r.submitSpec(Shape{Devices: "gpu=1,gpu-model-a=1,kvm=1"})
		r.ok(CmdUpdateTask, UpdateTask{ID: id, Limits: TaskLimits{Devices: change}})
		if got := r.task(id).Shape.Devices; got != want {
			t.Errorf("%s gives %s, want %s", change, got, want)
		}
	}
}
