package fsm

import (
	"slices"
	"testing"
	"time"
)

// wholeMemory is a preemptible task that leaves nothing of the node w for a workspace.
var wholeMemory = Shape{MemoryBytes: 4 << 30, Preemptible: true}

func (r *rig) onlyClaim() ClaimView {
	r.t.Helper()
	claims := r.s.PlanView(1, 1).Claims
	if len(claims) != 1 {
		r.t.Fatalf("the claims are %+v", claims)
	}
	return claims[0]
}

func TestOrderOfVictims(t *testing.T) {
	want := []Holding{
		{Task: 1, StartedAt: 1, Loan: Loan{Priority: 90, Excess: Resources{CPUMillis: 1}}},
		{Task: 6, StartedAt: 5, Loan: Loan{Shape: &Shape{Priority: 50}, Excess: Resources{CPUMillis: 1}}},
		{Task: 2, StartedAt: 2, Loan: Loan{Priority: 0}},
		{Task: 3, StartedAt: 4, Loan: Loan{Priority: 1}},
		{Task: 5, StartedAt: 3, Loan: Loan{Priority: 1}},
		{Task: 4, StartedAt: 3, Loan: Loan{Priority: 1}},
	}
	for i, a := range want {
		for _, b := range want[i+1:] {
			if CompareVictims(a, b) >= 0 || CompareVictims(b, a) <= 0 {
				t.Errorf("%s does not go before %s", a.Task, b.Task)
			}
		}
	}
}

func TestNamespaceThatBorrowsAnythingReclaimsNothing(t *testing.T) {
	borrower := &Loan{Shape: &Shape{}, Excess: Resources{CPUMillis: 1}}
	task := &Shape{CPUMillis: 1000, Preemptible: true}
	for name, c := range map[string]struct {
		reclaim bool
		gpus    int64
		want    bool
	}{"within its quota": {true, 1, true}, "without the setting": {false, 1, false}, "beyond its GPUs": {true, 2, false}} {
		n := NamespaceView{Quota: Quota{CPUMillis: 4000, Devices: "gpu=1", Borrow: true, Reclaim: c.reclaim}}
		n.Usage = n.Usage.With(&Shape{Devices: "gpu=1", Preemptible: true}, c.gpus)
		if got := PrecedenceOf(task, "bob", &n, FeatureLevel).Preempts(borrower); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestLowPriorityIsWeakOnlyAgainstItsOwnerInItsNamespace(t *testing.T) {
	p := PrecedenceOf(&Shape{Namespace: "a", Priority: 10}, "ann", &NamespaceView{Name: "a"}, FeatureLevel)
	for user, want := range map[userKey]bool{{"a", "ann"}: false, {"b", "ann"}: true, {"a", "bob"}: true} {
		if got := p.Preempts(&Loan{Shape: &Shape{Namespace: user.namespace}, Owner: user.owner, Priority: 20}); got != want {
			t.Errorf("against %v: %v", user, got)
		}
	}
}

func TestStaleClaimStopsNobody(t *testing.T) {
	r := newJobRig(t, Limits{})
	victim, waiter := r.started(r.wholeNode(true)), r.submit(r.wholeNode(false))
	if r.ok(CmdPreempt, Preempt{[]Claim{{Assignment{waiter, 2, "w"}, []TaskID{victim}}}}).Count > 0 || len(r.s.Recalls("w")) > 0 {
		t.Fatal("a claim for another attempt takes effect")
	}
	if !r.claim(waiter, 99, victim) || r.onlyClaim().Task.ID != waiter {
		t.Error("a victim that is gone spoils the claim")
	}
}

func TestClaimOfAWorkspaceFollowsItsUnsavedFiles(t *testing.T) {
	for name, c := range map[string]struct {
		copyOn            NodeID
		preempts, movable bool
	}{"no files": {"", true, true}, "on that node": {"w", true, false}, "on another": {"n1", false, false}} {
		r := newJobRig(t, Limits{})
		id := r.submitWorkspace("dev", Shape{})
		if c.copyOn != "" {
			r.assign(id, 1, c.copyOn)
			r.ok(CmdOpenWorkspace, OpenWorkspace{By: WorkspaceAttempt{devKey, id, 1}, Copy: "c1"})
			r.report(id, 1, c.copyOn, AttemptResult{Reason: EndShutdown})
		}
		granted := r.claim(id, r.started(wholeMemory))
		if v := r.task(id); !granted || (len(r.s.Recalls("w")) > 0) != c.preempts || (v.State == Running) == c.preempts {
			t.Fatalf("%s: the claim is granted: %v, and the task %+v", name, granted, v)
		}
		if c.preempts && r.onlyClaim().Movable != c.movable {
			t.Errorf("%s: %+v", name, r.onlyClaim())
		}
	}
}

// guards P3
func TestWorkspaceWaitsForItsEarlierSandbox(t *testing.T) {
	for _, node := range []NodeID{"n1", "w"} {
		r := newJobRig(t, Limits{})
		first := r.openDev()
		r.ok(CmdRecordWorkspaceSave, RecordWorkspaceSave{By: WorkspaceAttempt{devKey, first, 1}, Blob: r.putChunk(DefaultNamespace, "a", 1), Final: true})
		bystander := r.submit(Shape{})
		r.assign(bystander, 1, "n1")
		r.ok(CmdCancel, Cancel{[]TaskID{first, bystander}})
		next, victim := r.ok(CmdStartWorkspace, r.startCommand("user:alice", first)).First, r.submit(Shape{Preemptible: true})
		r.assign(victim, 1, node)
		r.ok(CmdPreempt, Preempt{[]Claim{{Assignment{next, 1, node}, []TaskID{victim}}}})
		if v := r.task(next); v.State != Queued || len(r.s.Recalls(node)) > 0 {
			t.Fatalf("on %s, beside its earlier sandbox: %+v", node, v)
		}
		r.report(first, 1, "n1", AttemptResult{Reason: EndCancelled})
		r.now += second
		r.ok(CmdTick, nil)
		if r.assign(next, 1, node); r.task(next).State != Running {
			t.Errorf("on %s, afterwards: %+v", node, r.task(next))
		}
	}
}

func TestWriterPreemptsNothingWhileItsVolumeIsHeld(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.emptyVolume("data")
	r.submitWhole(mounting("data", VolumeReadWrite))
	shape := mounting("data", VolumeReadWrite).Shape
	shape.CPUMillis = 4000
	r.claim(r.submitArray(1, shape), r.started(r.wholeNode(true)))
	if recalls := r.s.Recalls("w"); len(recalls) > 0 {
		t.Errorf("%+v", recalls)
	}
}

func TestOnlyAWriterOfTheSameVolumeHoldsUpAClaim(t *testing.T) {
	for name, first := range map[string]Shape{
		"another volume":    mounting("other", VolumeReadWrite).Shape,
		"a reader":          mounting("data", VolumeReadOnly).Shape,
		"another namespace": {Namespace: "team", Volumes: mounting("data", VolumeReadWrite).Shape.Volumes},
	} {
		r := newJobRig(t, Limits{})
		r.setQuota("team", Quota{})
		r.ok(CmdCreateVolume, CreateVolume{Namespace: "team", Name: "data"})
		r.emptyVolume("data")
		r.emptyVolume("other")
		half := Shape{CPUMillis: 2000, Preemptible: true}
		victims := []TaskID{r.started(half), r.started(half)}
		for i, s := range []Shape{first, mounting("data", VolumeReadWrite).Shape} {
			s.CPUMillis = 2000
			r.claim(r.submit(s), victims[i])
		}
		if got := len(r.s.Recalls("w")); got != 2 {
			t.Errorf("after %s: %d victims", name, got)
		}
	}
}

func TestClaimMovesOnlyWithItsQuotaAndNotToWhereItHasFailed(t *testing.T) {
	r := newThreeNodeRig(t)
	waiter := r.submit(Shape{CPUMillis: 4000, RetryLimit: 1})
	r.runOn(waiter, "x", 1)
	r.claim(waiter, r.started(r.wholeNode(true)))
	if c := r.onlyClaim(); !c.Movable || !c.Avoids("x") || c.Avoids("n1") || c.Task.NextAttempt != 2 {
		t.Errorf("%+v", c)
	}
	r.setQuota(DefaultNamespace, Quota{CPUMillis: 4000})
	if c := r.onlyClaim(); c.Movable || c.Avoids("x") {
		t.Errorf("while its victim has the quota: %+v", c)
	}
}

func TestClaimAvoidsTheNodesWhereItsOwnersTasksOrUnitsFail(t *testing.T) {
	r := newGPURig(t, "gpu=2")
	r.offer("x", DeviceOffer{Units: "gpu=1"})
	r.failWith("bad", failingStreak)
	for range failingStreak {
		r.runOn(r.submit(Shape{}), "n1", 1)
	}
	victim, waiter := r.submit(Shape{Devices: "gpu=1", Preemptible: true}), r.submit(oneGPU)
	r.assign(victim, 1, "x")
	r.ok(CmdPreempt, Preempt{[]Claim{{Assignment{waiter, 1, "x"}, []TaskID{victim}}}})
	if c := r.onlyClaim(); !c.Avoids("w") || !c.Avoids("n1") || c.Avoids("x") {
		t.Errorf("%+v avoids %v", c, *c.avoided)
	}
}

func TestOnlyAnArraysOwnBatchesAndClaimsCountAgainstItsLimit(t *testing.T) {
	r := newJobRig(t, Limits{})
	step := r.step("a", 4)
	step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: Shape{CPUMillis: 1000, BatchSize: 2}})
	step.MaxParallel = 1
	for range 3 {
		r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)}) // each has two tasks
	}
	r.assign(1, 1, "n1")
	r.claim(3, r.started(r.wholeNode(true)))
	if r.assign(4, 1, "n1") || !r.assign(5, 1, "n1") {
		t.Errorf("the claimant's sibling is %s, and the third job's task %s", r.task(4).State, r.task(5).State)
	}
	r.ok(CmdUpdateJob, UpdateJob{ID: 3, Steps: []int{0}, MaxParallel: new(1)})
	if recalls := r.s.Recalls("n1"); len(recalls) > 0 {
		t.Errorf("each job has one batch: %+v", recalls)
	}
}

func TestBatchTakesInOnlyTasksThatHaveNeverRun(t *testing.T) {
	for name, c := range map[string]struct {
		before *AttemptResult
		memory uint64 // to which it may grow
		joins  bool
	}{
		"given back":             {nil, 0, true},
		"failed before":          {&AttemptResult{Reason: EndExit, ExitCode: 1}, 0, false},
		"shut down before":       {&AttemptResult{Reason: EndShutdown}, 0, false},
		"preempted before":       {&AttemptResult{Reason: EndPreempted}, 0, false},
		"given back, may grow":   {nil, 8 << 20, true},
		"killed for memory once": {&AttemptResult{Reason: EndOutOfMemory}, 8 << 20, false},
	} {
		r := newJobRig(t, Limits{})
		r.submitArray(2, Shape{BatchSize: 2, RetryLimit: 1, Preemptible: true, MemoryBytes: 1 << 20, RetryMemoryBytes: c.memory})
		if c.before != nil {
			r.attemptOn(2, *c.before) // the first task is older, so it does not join
		}
		r.assign(2, r.task(2).Attempt+1, "w")
		r.giveBack(2)
		r.assign(1, 1, "w")
		if joins := r.task(2).Follows == 1; joins != c.joins || r.s.m.untried(r.s.m.tasks.get(2)) {
			t.Errorf("%s: it joins: %v", name, joins)
		}
	}
}

func TestBatchesLeaveHalfOfANodesAttemptsToOthers(t *testing.T) {
	r := newJobRig(t, Limits{RunningPerNode: 6})
	r.assign(r.submitArray(9, Shape{BatchSize: 9}), 1, "w")
	if got := len(r.s.Running("w")); got != 3 {
		t.Errorf("the batch has %d tasks", got)
	}
}

func TestCordonRecallsTheRestOfABatch(t *testing.T) {
	for _, drain := range []bool{false, true} {
		r := newBatchRig(t, 3, 3, 0)
		r.assign(1, 1, "w")
		r.ok(CmdCloseNode, CloseNode{Node: "w", Closed: true, Drain: drain})
		if got := r.s.Recalls("w"); len(got) != 2 || got[0].Task != 2 || got[0].Stop || got[0].Preempt {
			t.Errorf("drain %v: %+v", drain, got)
		}
		r.ok(CmdCloseNode, CloseNode{Node: "w", Drain: drain})
		if got := r.s.Recalls("w"); len(got) > 0 {
			t.Errorf("drain %v, once it is lifted: %+v", drain, got)
		}
	}
}

func TestCancelledBatchPassesItsReservationOnlyToItsOwnTasks(t *testing.T) {
	r := newJobRig(t, Limits{})
	for _, cpu := range []uint32{100, 1000} {
		r.assign(r.submitArray(2, Shape{CPUMillis: cpu, BatchSize: 2}), 1, "w")
	}
	r.ok(CmdCancel, Cancel{[]TaskID{1, 2, 3, 4}})
	for _, c := range []struct {
		ends TaskID
		used int64
	}{{4, 1100}, {3, 100}, {2, 100}, {1, 0}} {
		r.report(c.ends, 1, "w", AttemptResult{Reason: EndCancelled})
		if n, _ := r.s.Node("w"); n.UsedCPUMillis != c.used {
			t.Fatalf("after %s, %d CPU millis are in use", c.ends, n.UsedCPUMillis)
		}
	}
}

func TestOverdrawnNodeStartsNothing(t *testing.T) {
	for name, lower := range map[string]func(*Node){"CPUs": func(n *Node) { n.CPUMillis = 999 }, "memory": func(n *Node) { n.MemoryBytes = 999 }} {
		r := newJobRig(t, Limits{})
		victim := r.started(Shape{CPUMillis: 1000, MemoryBytes: 1000, Preemptible: true})
		r.node("w", func(n *Node) { n.FeatureLevel = FeatureLevel; lower(n) })
		id := r.submit(Shape{})
		if r.assign(id, 1, "w") || !r.claim(id, victim) || r.task(id).Claimed != "w" {
			t.Errorf("with too few %s: %+v", name, r.task(id))
		}
	}
}

func TestLoansOfOneShapeKeepTheirLimitsAndModels(t *testing.T) {
	r := newGPURig(t, "gpu=3,gpu-model-a100=1,gpu-model-t4=2")
	r.startWith(r.submit(oneGPU), Unit{"t4", "gpu=1,gpu-model-t4=1"})
	r.startWith(r.submit(Shape{Devices: "gpu=1", Preemptible: true}), Unit{"a100", "gpu=1,gpu-model-a100=1"})
	for _, limit := range []uint32{1000, 3000} {
		r.assign(r.submitWhole(Spec{MaxCPUMillis: limit, Shape: Shape{CPUMillis: 500, Preemptible: true}}), 1, "n1")
	}
	r.now += int64(ClaimTimeout)
	r.ok(CmdUpdateTask, UpdateTask{ID: 2, RunTimeout: time.Hour})
	without := r.s.PlanView(0, 0).WorkersFor(DefaultPriority)
	if without[0].CPULimitMillis != 0 || without[1].Devices.Free() != "gpu=2,gpu-model-a100=1,gpu-model-t4=1" {
		t.Errorf("%+v", without)
	}
}

func TestAttemptThatIsRecalledForItsJobIsStillALoan(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.assign(r.submitArray(1, r.wholeNode(true)), 1, "w")
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Limits: TaskLimits{CPUMillis: 1}})
	if loan := r.s.HoldingsOn("w")[0].Loan; loan.Count != 1 || loan.Leaving || r.claim(r.submit(r.wholeNode(false))) {
		t.Errorf("%+v", loan)
	}
}

func TestOnlyAWorkspaceThatNeverStartedCountsAsACancellation(t *testing.T) {
	for _, starts := range []bool{false, true} {
		r := newJobRig(t, Limits{})
		victim := r.submitFor("bob", wholeMemory)
		r.assign(victim, 1, "w")
		id := r.submitWorkspace("dev", Shape{})
		r.claim(id, victim)
		if starts {
			r.report(victim, 1, "w", AttemptResult{Reason: EndPreempted})
		}
		r.ok(CmdCancel, Cancel{[]TaskID{id}})
		if p := findPreemptor(r.s, "", "alice"); (p.Cancellations == 0) != starts {
			t.Errorf("it had started: %v; %+v", starts, p)
		}
	}
}

func TestWhatCoversWhat(t *testing.T) {
	has := Resources{CPUMillis: 2, MemoryBytes: 2, DiskBytes: 2, Devices: "gpu=2"}
	overdrawn := Resources{}.Plus(has, -1)
	for _, more := range []Resources{{CPUMillis: 1}, {MemoryBytes: 1}, {DiskBytes: 1}, {Devices: "gpu=1"}} {
		if !has.Covers(has) || has.Covers(has.Plus(more, 1)) || !overdrawn.Plus(more, 3).Covers(more) {
			t.Errorf("%+v", more)
		}
	}
	w := WorkerView{FreeCPUMillis: 9, FreeMemoryBytes: 8, Disk: WorkerDisk{Known: true, TotalBytes: 7}}
	w.Devices = WorkerDevices{Total: "gpu=1", KeptCPUMillis: 4, KeptMemoryBytes: 2}
	if with, without := w.Available(&oneGPU), w.Available(&Shape{}); with != (Resources{9, 8, 7, "gpu=1", Sharers{}}) || without != (Resources{5, 6, 7, "", Sharers{}}) {
		t.Errorf("with a device %+v is available, and without %+v", with, without)
	}
	if lack := LackCPU | LackDisk; !lack.Has(LackDisk|LackSlot) || lack.Has(LackMemory) {
		t.Error("Has is wrong")
	}
	if !w.Disk.Holds(&Shape{DiskBytes: 5}, 2) || w.Disk.Holds(&Shape{DiskBytes: 5}, 3) || (WorkerDisk{Full: true}).Fits(&Shape{}) {
		t.Error("the disk's capacity is wrong")
	}
}

func TestWhichTasksMayTakeADefaultReserve(t *testing.T) {
	r := newLatestRig(t, Limits{})
	r.offer("n1", DeviceOffer{Units: "gpu=1", ReservePercent: 50, ReserveIsDefault: true})
	w, _ := r.s.Worker("n1")
	for name, c := range map[string]struct {
		shape  Shape
		waived bool
		total  int64
	}{
		"half":             {Shape{CPUMillis: 2000, MemoryBytes: 2 << 30}, false, 2000},
		"all CPUs":         {Shape{CPUMillis: 4000}, true, 4000},
		"all memory":       {Shape{MemoryBytes: 4 << 30}, true, 4000},
		"too many CPUs":    {Shape{CPUMillis: 4001}, false, 2000},
		"too much memory":  {Shape{MemoryBytes: 4<<30 + 1}, false, 2000},
		"a device and all": {Shape{CPUMillis: 4000, Devices: "gpu=1"}, false, 4000},
	} {
		if total, _ := w.TotalFor(&c.shape); w.WaivesReserve(&c.shape) != c.waived || total != c.total {
			t.Errorf("%s: waived is %v, with %d CPU millis", name, w.WaivesReserve(&c.shape), total)
		}
	}
	r.ok(CmdSetPool, SetPool{Pool: PoolRecord{Name: "cloud", CPUMillis: 4000}})
	if w, _ := r.s.Worker("n1"); w.WaivesReserve(&Shape{CPUMillis: 4000}) {
		t.Error("it is waived for a task that a pool could run")
	}
}

func TestRetryGrowsToTheLargestNodeThatSuitsIt(t *testing.T) {
	reserve := func(isDefault bool) func(*Node) {
		return func(n *Node) {
			n.Abilities = DeviceOffer{Units: "gpu=1", ReservePercent: 50, ReserveIsDefault: isDefault}.Abilities()
		}
	}
	for name, c := range map[string]struct {
		large func(*Node)
		gib   uint64
	}{
		"a node like the others": {func(*Node) {}, 6},
		"too few CPUs":           {func(n *Node) { n.CPUMillis = 999 }, 4},
		"another zone":           {func(n *Node) { n.Labels = []Label{{"zone", "b"}} }, 4},
		"a configured reserve":   {reserve(false), 4},
		"a default reserve":      {reserve(true), 6},
	} {
		r := newJobRig(t, Limits{})
		r.node("large", func(n *Node) { n.FeatureLevel, n.MemoryBytes = FeatureLevel, 8<<30; c.large(n) })
		id := r.submitWhole(Spec{Shape: Shape{CPUMillis: 1000, MemoryBytes: 3 << 30, RetryMemoryBytes: 9 << 30, Constraints: []Constraint{{Key: "zone", Op: NotExists}}}})
		r.attemptOn(id, AttemptResult{Reason: EndOutOfMemory})
		if got := r.task(id).Shape.MemoryBytes; got != c.gib<<30 {
			t.Errorf("%s: it gets %d MiB", name, got>>20)
		}
	}
}

func TestHeldTasksAreNobodysRivals(t *testing.T) {
	r := newJobRig(t, Limits{})
	for i, owner := range []string{"alice", "bob"} {
		step := r.step("a", 1)
		step.Array = nil
		step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: Shape{Priority: 90}})
		r.doAs(owner, CmdSubmitJob, SubmitJob{Plan: planOf(step)})
		r.ok(CmdUpdateJob, UpdateJob{ID: JobID(i + 1), Steps: []int{0}, Held: new(true)})
	}
	r.now += second
	id := r.submit(Shape{Priority: 10})
	r.now += second
	r.submit(Shape{Priority: 10, CPUMillis: 1})
	if place, _ := r.s.PlaceInQueue(id); place != (QueuePlace{}) {
		t.Errorf("%+v", place)
	}
	if got := r.s.Waiters(); got[0].Since != r.now-second || got[1].Since != 0 {
		t.Errorf("%+v", got)
	}
	if r.s.m.hasWorkInLine(userKey{"", "bob"}, 0) || !r.s.m.hasWorkInLine(userKey{"", "alice"}, 0) {
		t.Error("held tasks count as work in line, or hide it")
	}
	r.assign(id, 1, "w")
	if _, waits := r.s.PlaceInQueue(id); waits || slices.ContainsFunc(r.s.QueueGroups(9), func(g QueueGroup) bool { return g.First.ID == id }) {
		t.Error("a running task is in the queue")
	}
}
