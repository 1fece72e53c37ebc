package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// These tests are about preemption together with another feature.

func (r *rig) setQuota(namespace string, q Quota) {
	r.t.Helper()
	_, exists := FindNamespace(r.s, namespace)
	r.ok(CmdPutNamespace, PutNamespace{Name: namespace, Update: exists, Quota: q})
}

func TestCapsAndQuotasDecideWhoIsPreempted(t *testing.T) {
	for name, c := range map[string]struct {
		victim, waiter   uint8 // their priorities
		victims, waiters Quota // of their namespaces, once both are submitted
		want             bool
	}{
		"a higher priority":            {victim: 60, waiter: 70, want: true},
		"the same priority":            {victim: 60, waiter: 60, want: true},
		"a lower priority":             {victim: 61, waiter: 60},
		"a capped preemptor":           {victim: 60, waiter: 70, waiters: Quota{MaxPriority: 55}},
		"a cap below the default":      {victim: 30, waiter: 70, waiters: Quota{MaxPriority: 20}},
		"a capped victim":              {victim: 70, waiter: 60, victims: Quota{MaxPriority: 55}, want: true},
		"a victim within its quota":    {victim: 70, waiter: 60, victims: Quota{CPUMillis: 4000, Borrow: true}},
		"a victim that borrows CPUs":   {victim: 70, waiter: 60, victims: Quota{CPUMillis: 3999, Borrow: true}, want: true},
		"a victim that borrows memory": {victim: 70, waiter: 60, victims: Quota{MemoryBytes: 1 << 20, Borrow: true}, want: true},
	} {
		r := newJobRig(t, Limits{})
		r.setQuota("victims", Quota{})
		r.setQuota("waiters", Quota{})
		victim := r.started(Shape{Namespace: "victims", CPUMillis: 4000, MemoryBytes: 1 << 30, Priority: c.victim, Preemptible: true})
		waiter := r.submit(Shape{Namespace: "waiters", CPUMillis: 4000, Priority: c.waiter})
		r.setQuota("victims", c.victims)
		r.setQuota("waiters", c.waiters)
		r.ok(CmdDrainNode, DrainNode{Node: "n1", Drain: true})
		hasOpening := len(r.s.Openings(1, 1).Classes) > 0
		if got := r.claim(waiter, victim); got != c.want || hasOpening != c.want || (len(r.s.Recalls("w")) > 0) != c.want {
			t.Errorf("%s: the claim is granted: %v, and the scheduler is shown it: %v", name, got, hasOpening)
		}
	}
}

func TestOnlyACheckpointKeepsAVictimsTime(t *testing.T) {
	for name, c := range map[string]struct {
		resume   bool
		storedBy uint32 // the attempt
		lost     int64  // by the second attempt
	}{
		"a checkpoint":           {true, 2, 3000},
		"an earlier checkpoint":  {true, 1, 10_000},
		"no outputs":             {true, 0, 10_000},
		"outputs without resume": {false, 2, 10_000},
	} {
		r := newJobRig(t, Limits{})
		id := r.submitWhole(Spec{Resume: c.resume, Shape: Shape{Preemptible: true}})
		var before int64
		for attempt := uint32(1); attempt <= 2; attempt++ {
			before = r.task(id).Preemptions.LostMillis
			r.assign(id, attempt, "w")
			if attempt == c.storedBy {
				r.ok(CmdSetTaskFiles, SetTaskFiles{Put: []TaskFiles{{Namespace: DefaultNamespace, Task: id, Attempt: attempt, Outputs: r.putChunk(DefaultNamespace, "a", 1)}}})
			}
			r.report(id, attempt, "w", AttemptResult{Reason: EndPreempted, WallTime: 10 * time.Second, SetupTime: time.Second, StoreTime: 2 * time.Second})
		}
		if lost := r.task(id).Preemptions.LostMillis - before; lost != c.lost {
			t.Errorf("%s: %d ms are lost, want %d", name, lost, c.lost)
		}
	}
}

func TestClaimWaitsForTheQuotaThatVictimsElsewhereHold(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.setQuota(DefaultNamespace, Quota{CPUMillis: 1000})
	victim := r.submit(Shape{CPUMillis: 1000, Preemptible: true})
	r.assign(victim, 1, "n1")
	waiter := r.submit(Shape{CPUMillis: 1000})
	if r.claim(waiter) {
		t.Fatal("a claim without quota or victims is granted")
	}
	if !r.claim(waiter, victim) || r.task(waiter).State != Queued {
		t.Fatalf("beside its victim, the waiter is %+v", r.task(waiter))
	}
	r.report(victim, 1, "n1", AttemptResult{Reason: EndPreempted})
	if v := r.task(waiter); v.State != Running || v.Node != "w" {
		t.Errorf("%+v", v)
	}
}

func TestWaitForASlowVictimIsBounded(t *testing.T) {
	for timeout, want := range map[time.Duration]TaskState{0: Queued, time.Minute: Expired} {
		r := newJobRig(t, Limits{})
		victim, shape := r.started(r.wholeNode(true)), r.wholeNode(false)
		shape.QueueTimeout = timeout
		waiter := r.submit(shape)
		r.claim(waiter, victim)
		loans := func() (leaving, count int64) {
			for _, l := range r.s.PlanView(1, 1).Loans {
				count += l.Count
				if l.Leaving {
					leaving += l.Count
				}
			}
			return leaving, count
		}
		if leaving, count := loans(); leaving != 1 || count != 1 || len(r.s.PlanView(1, 1).Claims) != 1 {
			t.Errorf("%d of %d loans are leaving", leaving, count)
		}
		r.now += int64(ClaimTimeout)
		r.ok(CmdTick, nil)
		if _, count := loans(); count != 0 || r.s.HoldingsOn("w")[0].Loan.Count != 0 {
			t.Error("an overdue victim still counts as capacity to be had")
		}
		if v := r.task(waiter); v.State != want || v.Claimed != "" {
			t.Errorf("with a queue timeout of %v: %+v", timeout, v)
		}
	}
}

func TestPreemptionTakesAWholeBatchAndKeepsItsUpdate(t *testing.T) {
	r := newJobRig(t, Limits{})
	step := r.step("a", 3)
	step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: Shape{CPUMillis: 4000, BatchSize: 3, Preemptible: true, QueueTimeout: time.Minute}})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
	r.assign(1, 1, "w")
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Limits: TaskLimits{CPUMillis: 3000}})
	waiter := r.submit(r.wholeNode(false))
	r.claim(waiter, 1)
	if recalls := r.s.Recalls("w"); len(recalls) != 3 || slices.ContainsFunc(recalls, func(c Recall) bool { return !c.Preempt }) {
		t.Fatalf("%+v", recalls)
	}
	r.giveBack(2, 3)
	if r.task(waiter).State != Queued {
		t.Error("the waiter starts beside the batch's running task")
	}
	r.report(1, 1, "w", AttemptResult{Reason: EndPreempted})
	r.now += int64(time.Hour)
	r.ok(CmdTick, nil)
	for id := TaskID(1); id <= 3; id++ {
		if v := r.task(id); v.State != Queued || v.Shape.CPUMillis != 3000 {
			t.Errorf("%+v with %+v", v, v.Shape)
		}
	}
	if step := r.job(1).Steps[0]; step.Preemptions.Count != 1 || r.task(waiter).State != Running {
		t.Errorf("the step is %+v, and the waiter %s", step, r.task(waiter).State)
	}
}

func TestVictimStaysPreemptedWhenItsJobIsUpdated(t *testing.T) {
	for name, update := range map[string]UpdateJob{
		"a hold":     {ID: 1, Steps: []int{0}, Held: new(true)},
		"new limits": {ID: 1, Steps: []int{0}, Limits: TaskLimits{CPUMillis: 3000}},
	} {
		r := newJobRig(t, Limits{})
		r.submitArrayAs("alice", 1, r.wholeNode(true))
		const victim = 1
		r.assign(victim, 1, "w")
		if !r.claim(r.submit(r.wholeNode(false)), victim) {
			t.Fatal("the claim is refused")
		}
		r.ok(CmdUpdateJob, update)
		if recalls := r.s.Recalls("w"); len(recalls) != 1 || !recalls[0].Preempt {
			t.Errorf("after %s, the worker is no longer told to stop the victim: %+v", name, recalls)
		}
	}
}

func TestHeldJobGivesUpItsClaim(t *testing.T) {
	r := newJobRig(t, Limits{})
	victim := r.started(r.wholeNode(true))
	step := r.step("a", 1)
	step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: r.wholeNode(false)})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
	waiter := r.advanceJobs()[0].ID
	r.claim(waiter, victim)
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Held: new(true)})
	if claims.Len(r.s) > 0 {
		t.Error("a held task keeps its claim")
	}
	r.report(victim, 1, "w", AttemptResult{Reason: EndPreempted})
	if v, kept := r.s.Task(waiter); kept && v.State == Running {
		t.Error("a held task has started")
	}
}

func TestOnlyOneWriterOfAVolumePreempts(t *testing.T) {
	for mode, want := range map[VolumeMode]int{VolumeReadWrite: 1, VolumeReadOnly: 2} {
		r := newJobRig(t, Limits{})
		r.ok(CmdCreateVolume, CreateVolume{Namespace: DefaultNamespace, Name: "data", LimitBytes: 1 << 20})
		half := Shape{CPUMillis: 2000, Preemptible: true}
		victims := []TaskID{r.started(half), r.started(half)}
		step := r.step("a", 2)
		step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: Shape{CPUMillis: 2000, Volumes: []VolumeMount{{Name: "data", Target: "/d", Mode: mode}}}})
		for i := range victims {
			step.Array[0].Count = 1
			r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
			r.advanceJobs()
			r.claim(FindJobTask(r.s, StepRef{JobID(i + 1), 0}, 0).ID, victims[i])
		}
		if got := len(r.s.Recalls("w")); got != want {
			t.Errorf("mode %d: %d victims, want %d", mode, got, want)
		}
	}
}

func TestLoansAreListedByOwnerAndShape(t *testing.T) {
	r := newJobRig(t, Limits{})
	for _, task := range []struct {
		owner    string
		priority uint8
	}{{"alice", 10}, {"alice", 10}, {"bob", 10}, {"alice", 60}} {
		r.assign(r.submitFor(task.owner, Shape{CPUMillis: 500, Priority: task.priority, Preemptible: true}), 1, "w")
	}
	r.started(Shape{CPUMillis: 2000})
	view := r.s.PlanView(0, 0)
	var loans []string
	for _, l := range view.Loans {
		loans = append(loans, fmt.Sprint(l.Owner, " ", l.Priority, " ", l.Count))
	}
	if slices.Sort(loans); !slices.Equal(loans, []string{"alice 10 2", "alice 60 1", "bob 10 1"}) {
		t.Errorf("%q", loans)
	}
	for priority, want := range map[uint8]int64{9: 0, 10: 1500, 60: 2000} {
		if w := view.WorkersFor(priority)[1]; w.FreeCPUMillis != want || w.CPULimitMillis != 4000-want {
			t.Errorf("priority %d sees %+v", priority, w)
		}
	}
}

func TestWhatANamespaceBorrows(t *testing.T) {
	task := Shape{CPUMillis: 1000, MemoryBytes: 100, Devices: "gpu=1"}
	loan := task
	loan.Preemptible = true
	for _, c := range []struct {
		quota              Quota
		tasks, loans       int64
		borrowed           Resources
		forTask, forOwnUse int // the headroom of an ordinary task, and of a preemptible one without borrowing
	}{
		{Quota{CPUMillis: 3000, Borrow: true}, 1, 1, Resources{}, 2, 1},
		{Quota{CPUMillis: 3000}, 1, 1, Resources{}, 1, 1},
		{Quota{CPUMillis: 3000, Borrow: true}, 1, 3, Resources{CPUMillis: 1000}, 2, 0},
		{Quota{CPUMillis: 1000, Borrow: true}, 3, 1, Resources{CPUMillis: 1000}, 0, 0}, // the quota was lowered
		{Quota{MemoryBytes: 200, Borrow: true}, 0, 5, Resources{MemoryBytes: 300}, 2, 0},
		{Quota{Devices: "gpu=2", Borrow: true}, 1, 2, Resources{Devices: "gpu=1"}, 1, 0},
	} {
		u := NamespaceUsage{}.With(&task, c.tasks).With(&loan, c.loans)
		borrowed, forTask, forOwnUse := c.quota.Borrowed(u), c.quota.OwnHeadroom(u, &task), c.quota.OwnHeadroom(u, &loan)
		if borrowed != c.borrowed || forTask != c.forTask || forOwnUse != c.forOwnUse || (c.quota.Headroom(u, &loan) == unlimited) != c.quota.Borrow {
			t.Errorf("%+v: it borrows %+v, and has the headrooms %d and %d", c, borrowed, forTask, forOwnUse)
		}
	}
}

func TestBorrowersAreNoDemand(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.setQuota(DefaultNamespace, Quota{CPUMillis: 3000, Borrow: true})
	r.submit(Shape{CPUMillis: 1000, Priority: 1})
	for range 5 {
		r.submit(Shape{CPUMillis: 1000, Preemptible: true})
	}
	if d := r.s.Demand(); len(d) != 2 || d[0].Tasks != 1 || d[1].Tasks != 2 || d[1].HeldByQuota != 3 {
		t.Errorf("%+v", d)
	}
	r.setQuota(DefaultNamespace, Quota{CPUMillis: 1000, Borrow: true})
	r.assign(2, 1, "w")
	if view := r.s.PlanView(9, 9); len(view.Classes) != 1 || view.Classes[0].Shape.Preemptible || len(view.OverQuota) != 1 {
		t.Errorf("%+v", view)
	}
}

func TestDrainStopsOnlyTasksThatResumeAndMayBeLost(t *testing.T) {
	for _, checkpoint := range []bool{false, true} {
		r := newJobRig(t, Limits{})
		for _, s := range []Spec{{Resume: true}, {}, {Resume: true, Shape: Shape{OnLost: OnLostFail}}} {
			r.assign(r.submitWhole(s), 1, "w")
		}
		r.ok(CmdCloseNode, CloseNode{Node: "w", Closed: true, Drain: true, Checkpoint: checkpoint})
		recalls := r.s.Recalls("w")
		if stopsFirst := len(recalls) == 1 && recalls[0].Task == 1 && recalls[0].Stop && !recalls[0].Preempt; stopsFirst != checkpoint || len(recalls) > 1 {
			t.Errorf("with checkpoint %v: %+v", checkpoint, recalls)
		}
	}
}
