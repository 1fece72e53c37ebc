package fsm

import "testing"

func TestLacks(t *testing.T) {
	w := WorkerView{
		Labels: []Label{{"zone", "a"}}, Abilities: []string{"kvm", PathAbility("/data", false)}, FreeSlots: 1,
		TotalCPUMillis: 4000, FreeCPUMillis: 3000, TotalMemoryBytes: 400, FreeMemoryBytes: 300,
		Disk:    WorkerDisk{Known: true, TotalBytes: 10, UsedBytes: 5},
		Devices: DeviceOffer{Units: "gpu=2", ReservePercent: 50}.On(4000, 400),
	}
	w.Devices.Used.Units = "gpu=1"
	for i, c := range []struct {
		shape     Shape
		now, idle Lack
	}{
		{Shape{CPUMillis: 1000, MemoryBytes: 100, DiskBytes: 5, Abilities: []string{"kvm"}, Needs: []string{PathAbility("/data/x", false)}}, 0, 0},
		{Shape{CPUMillis: 3000, MemoryBytes: 300, Devices: "gpu=1"}, 0, 0},
		{Shape{Constraints: []Constraint{{Key: "zone", Op: NotExists}}}, LackLabel, LackLabel},
		{Shape{Abilities: []string{"net"}}, LackAbility, LackAbility},
		{Shape{Needs: []string{PathAbility("/data", true)}}, LackAbility, LackAbility},
		{Shape{Devices: "gpu=3"}, LackOffer | LackDevices, LackOffer | LackDevices},
		{Shape{Devices: "gpu=2", DiskBytes: 6}, LackDevices | LackDisk, 0},
		{Shape{CPUMillis: 1001, MemoryBytes: 101}, LackKeptCPU | LackKeptMemory, 0},
		{Shape{CPUMillis: 3001, MemoryBytes: 401, DiskBytes: 11}, LackCPU | LackMemory | LackDisk, LackKeptCPU | LackMemory | LackDisk},
	} {
		idle := w.Idle()
		if now, whenIdle := w.Lacks(&c.shape), idle.Lacks(&c.shape); now != c.now || whenIdle != c.idle || w.CouldRun(&c.shape) != (c.idle == 0) {
			t.Errorf("shape %d lacks %b, and %b when idle, want %b and %b", i, now, whenIdle, c.now, c.idle)
		}
	}
	w.FreeSlots, w.Disk.Full = 0, true
	if got := w.Lacks(&Shape{}); got != LackSlot|LackFullDisk {
		t.Errorf("a full worker lacks %b", got)
	}
}

func TestDefaultReserveIsWaivedOnlyAsALastResort(t *testing.T) {
	byDefault := DeviceOffer{Units: "t4=1", ReservePercent: 50, ReserveIsDefault: true}
	plainNode := func(r *rig) { r.offer("x", DeviceOffer{}) }
	for name, c := range map[string]struct {
		level uint32
		event func(*rig)
		want  bool
	}{
		"no other node":        {waiverLevel, func(*rig) {}, true},
		"an earlier level":     {waiverLevel - 1, func(*rig) {}, false},
		"a configured reserve": {waiverLevel, func(r *rig) { r.offer("w", DeviceOffer{Units: "t4=1", ReservePercent: 50}) }, false},
		"another node":         {waiverLevel, plainNode, false},
		"a cordoned one":       {waiverLevel, func(r *rig) { plainNode(r); r.ok(CmdCloseNode, CloseNode{Node: "x", Closed: true}) }, true},
		"an empty pool":        {waiverLevel, func(r *rig) { r.ok(CmdSetPool, SetPool{Pool: PoolRecord{Name: "p", CPUMillis: 4000}}) }, false},
	} {
		r := newRigAt(t, c.level)
		r.offer("w", byDefault)
		c.event(r)
		large := Shape{CPUMillis: 3000}
		w, _ := r.s.Worker("w")
		victim := r.started(Shape{CPUMillis: 2000, Preemptible: true})
		if fits, claims := w.Lacks(&large) == 0, r.claim(r.submit(large), victim); fits != c.want || claims != c.want {
			t.Errorf("%s: it fits is %v, and it preempts is %v", name, fits, claims)
		}
	}
}

func TestLargerQuotaOfAKindOfGPUsWins(t *testing.T) {
	t4, gpu := Shape{Namespace: "ml", Devices: "t4=1", OtherGPUs: 1}, Shape{Namespace: "ml", Devices: "gpu=1"}
	offer := DeviceOffer{Units: "gpu=4,kvm=4,t4=4", OtherGPUs: "t4=4"}
	for _, c := range []struct {
		level      uint32
		quota      Devices
		t4s, plain int
	}{
		{separateGPUsLevel - 1, "gpu=1,t4=3", 1, 0},
		{separateGPUsLevel, "gpu=1,t4=3", 3, 1},
		{separateGPUsLevel, "gpu=2,t4=2", 2, 0},
		{separateGPUsLevel, "gpu=3,t4=1", 1, 2},
		{separateGPUsLevel, "gpu=2,kvm=4", 2, 0},
	} {
		quota := func(r *rig) { r.ok(CmdPutNamespace, PutNamespace{Name: "ml", Quota: Quota{Devices: c.quota}}) }
		node := func(r *rig) { r.offer("w", offer) }
		upgrade := func(r *rig) { r.ok(CmdSetFeatureLevel, SetFeatureLevel{c.level}) }
		for i, order := range [][]func(*rig){{upgrade, node, quota}, {upgrade, quota, node}, {quota, node, upgrade}} {
			r := newRigAt(t, UnitsLevel)
			for _, step := range order {
				step(r)
			}
			fill := func(s Shape) (started int) {
				for r.assign(r.submitSpec(s), 1, "w") {
					started++
				}
				return started
			}
			if t4s, plain := fill(t4), fill(gpu); t4s != c.t4s || plain != c.plain {
				t.Errorf("%+v, in order %d: %d and %d tasks start", c, i, t4s, plain)
			}
			replay(t, r, len(r.log)/2)
		}
	}
}
