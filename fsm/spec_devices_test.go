package fsm

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestDevicesAddUpLikeAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var sum Devices
		want := map[string]int64{}
		for range rapid.IntRange(0, 12).Draw(t, "steps") {
			kind := rapid.SampledFrom([]string{"a", "a-1", "gpu", "kvm"}).Draw(t, "kind")
			units, times := rapid.Int64Range(0, 3).Draw(t, "units"), rapid.Int64Range(-2, 2).Draw(t, "times")
			sum = sum.Plus(DevicesOf(kind, units), times)
			want[kind] += units * times
		}
		var entries []string
		for _, kind := range slices.Sorted(maps.Keys(want)) {
			if want[kind] != 0 {
				entries = append(entries, string(DevicesOf(kind, want[kind])))
			}
		}
		if text := strings.Join(entries, ","); string(sum) != text {
			t.Fatalf("the sum is %q, want %q", sum, text)
		}
	})
}

func TestShapeHasOneFormOfItsDevices(t *testing.T) {
	for devices, valid := range map[Devices]bool{
		"": true, "gpu=1": true, "gpu=63,kvm=1": true,
		"gpu": false, "gpu=0": false, "gpu=-1": false, "gpu=01": false, "gpu=+1": false, "gpu=1,": false, "GPU=1": false, "=1": false,
		"kvm=1,gpu=1": false, "gpu=1,gpu=1": false, "gpu=64,kvm=1": false, "gpu=9223372036854775807,kvm=9223372036854775807": false,
		"a=1,b=1,c=1,d=1,e=1,f=1,g=1,h=1,i=1": false,
	} {
		if err := (&Shape{Devices: devices}).Validate(); (err == nil) != valid {
			t.Errorf("%q: %v", devices, err)
		}
	}
}

func FuzzDeviceOffer(f *testing.F) {
	f.Add("device:gpu=8", "device-reserve:50")
	f.Add("device:gpu=8", "device-per-task:gpu=2")
	f.Add("device:gpu=1,kvm=1", "device:gpu=-1")
	f.Fuzz(func(t *testing.T, a, b string) {
		offer := DeviceOfferOf([]string{a, b})
		if err := offer.Units.validate(2 * MaxNodeDevices); err != nil || offer.ReservePercent < 0 || offer.ReservePercent > 100 {
			t.Fatalf("%+v: %v", offer, err)
		}
		if again := DeviceOfferOf(offer.Abilities()); offer.Units != "" && again != offer {
			t.Fatalf("%+v comes back as %+v", offer, again)
		}
	})
}

func (r *rig) offer(id NodeID, offer DeviceOffer) {
	r.node(id, func(n *Node) {
		n.FeatureLevel = FeatureLevel
		n.Abilities = offer.Abilities()
	})
}

// wantUnitsInUse also looks at a restarted replica.
func (r *rig) wantUnitsInUse(id NodeID, want Devices) {
	r.t.Helper()
	var stored bytes.Buffer
	snapshot := r.s.Snapshot()
	defer snapshot.Release()
	restarted := New(Limits{})
	if _, err := snapshot.WriteTo(&stored); err != nil {
		r.t.Fatal(err)
	}
	if err := restarted.Restore(&stored); err != nil {
		r.t.Fatal(err)
	}
	n, _ := r.s.Node(id)
	again, _ := restarted.Node(id)
	if n.Devices.Used.Units != want || again.Devices != n.Devices {
		r.t.Fatalf("the node has %+v, and %+v after a restart; want %q in use", n.Devices, again.Devices, want)
	}
}

func TestUnitIsHeldUntilItsAttemptHasStopped(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.offer("w", DeviceOffer{Units: "gpu=2"})
	shape := Shape{CPUMillis: 100, Devices: "gpu=1"}
	first, second, third := r.submit(shape), r.submit(shape), r.submit(shape)
	if r.assign(first, 1, "n1") {
		t.Fatal("a node without devices took the task")
	}
	if !r.assign(first, 1, "w") || !r.assign(second, 1, "w") || r.assign(third, 1, "w") {
		t.Fatal("two units must take two tasks")
	}
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{first}})
	r.wantUnitsInUse("w", "gpu=2")
	if r.assign(third, 1, "w") {
		t.Fatal("the unit of an attempt that is stopping was given away")
	}
	r.report(first, 1, "w", AttemptResult{Reason: EndCancelled})
	if !r.assign(third, 1, "w") {
		t.Fatal("the unit stays taken")
	}
	r.report(third, 1, "w", AttemptResult{Reason: EndExit, Devices: []string{"gpu=0"}})
	r.wantUnitsInUse("w", "gpu=1")
	if got := r.task(third).Result.Devices; !slices.Equal(got, []string{"gpu=0"}) {
		t.Errorf("the result names %q", got)
	}
}

func TestWithdrawnUnitIsNotGivenOut(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.offer("w", DeviceOffer{Units: "gpu=2"})
	shape := Shape{CPUMillis: 100, Devices: "gpu=1"}
	first, second := r.submit(shape), r.submit(shape)
	r.assign(first, 1, "w")
	r.offer("w", DeviceOffer{Units: "gpu=1"})
	r.wantUnitsInUse("w", "gpu=1")
	if r.assign(second, 1, "w") {
		t.Fatal("one unit took two tasks")
	}
}

func TestDeviceQuota(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.offer("w", DeviceOffer{Units: "gpu=8,kvm=8"})
	r.ok(CmdPutNamespace, PutNamespace{Name: "ml", Quota: Quota{Devices: "gpu=3"}})
	two := Shape{Namespace: "ml", CPUMillis: 100, Devices: "gpu=2,kvm=4"}
	first, next := r.submit(two), r.submit(two)
	if demand := r.s.Demand(); len(demand) != 1 || demand[0].Tasks != 1 || demand[0].HeldByQuota != 1 {
		t.Errorf("the demand is %+v", demand)
	}
	r.assign(first, 1, "w")
	r.now += 10 * second
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{first}})
	r.wantUsage("ml", NamespaceUsage{Queued: 1, Stopping: 1, CPUMillis: 100, Devices: "gpu=2,kvm=4"})
	if r.assign(next, 1, "w") {
		t.Fatal("four units run under a quota of three")
	}
	r.now += 5 * second
	r.report(first, 1, "w", AttemptResult{Reason: EndCancelled})
	r.wantUsage("ml", NamespaceUsage{Queued: 1})
	if sum := r.consumed(DayOf(epoch), DayOf(r.now)); sum.DeviceMillis != "gpu=30000,kvm=60000" {
		t.Errorf("the ledger has %q", sum.DeviceMillis)
	}
	tooMany := Submit{Tasks: []Submission{{Shape: Shape{Namespace: "ml", Devices: "gpu=4"}, Spec: spec(t, "job")}}}
	if refusal := r.do(CmdSubmit, tooMany); !strings.Contains(refusal.Detail, "4 gpu devices exceeds the whole quota") {
		t.Errorf("%+v", refusal)
	}
}

func TestCancelledBatchKeepsItsUnitUntilAllHaveStopped(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.offer("w", DeviceOffer{Units: "gpu=1"})
	step := r.step("a", 2)
	step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: Shape{CPUMillis: 500, BatchSize: 2, Devices: "gpu=1"}})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
	r.assign(1, 1, "w")
	r.wantUnitsInUse("w", "gpu=1")
	r.ok(CmdCancelJob, JobRef{1})
	r.report(2, 1, "w", AttemptResult{Reason: EndCancelled})
	r.wantUnitsInUse("w", "gpu=1")
	r.report(1, 1, "w", AttemptResult{Reason: EndCancelled})
	r.wantUnitsInUse("w", "")
}
