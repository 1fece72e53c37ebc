package fsm

import "testing"

func (r *rig) doAs(owner string, kind CommandType, body any) Result {
	command, err := NewCommand(kind, RequestID{}, owner, body)
	if err != nil {
		r.t.Fatal(err)
	}
	return r.batch(command).Results[0]
}

// submitArrayAs returns how many of its tasks are queued at once.
func (r *rig) submitArrayAs(owner string, size int, s Shape) (queued int) {
	step := r.step("s", size)
	step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: s})
	result := r.doAs(owner, CmdSubmitJob, SubmitJob{Plan: planOf(step)})
	if result.Code != OK {
		r.t.Fatal(result.Detail)
	}
	r.advanceJobs()
	return r.job(JobID(result.First)).Steps[0].Active
}

func TestArraysShareAFullQueue(t *testing.T) {
	sweep := Shape{Preemptible: true}
	arrays := []struct {
		owner string
		size  int
		shape Shape
	}{{"alice", 5000, sweep}, {"alice", 9, sweep}, {"bob", 3, Shape{}}, {"alice", 3, Shape{}}, {"carol", 5000, sweep}, {"dan", 5000, sweep}}
	for level, want := range map[uint32][]int{sharedQueueLevel - 1: {900, 0, 0, 0, 0, 0}, sharedQueueLevel: {800, 0, 3, 3, 47, 24}} {
		r := newRigAt(t, level)
		r.ok(CmdPutNamespace, PutNamespace{Name: DefaultNamespace, Update: true, Quota: Quota{QueuedTasks: 1000}})
		for i, a := range arrays {
			if got := r.submitArrayAs(a.owner, a.size, a.shape); got != want[i] {
				t.Errorf("level %d: array %d has %d queued tasks, want %d", level, i, got, want[i])
			}
		}
		waiting := map[string]int{}
		for _, w := range r.s.Waiters() {
			waiting[w.Owner] += w.Queued + w.Uncreated
		}
		if waiting["alice"] != 5012 || waiting["bob"] != 3 || waiting["dan"] != 5000 {
			t.Errorf("level %d: the queue shows %v", level, waiting)
		}
		replay(t, r, len(r.log)-2)
	}
}

func TestPreemptedTasksLeaveTheQueueOpen(t *testing.T) {
	sweep := Shape{Preemptible: true}
	for level, want := range map[uint32]Code{sharedQueueLevel - 1: CodeQueueFull, sharedQueueLevel: OK} {
		r := newRigAt(t, level)
		r.ok(CmdPutNamespace, PutNamespace{Name: DefaultNamespace, Update: true, Quota: Quota{QueuedTasks: 2}})
		submit := func(s Shape) Code { return r.do(CmdSubmit, Submit{[]Submission{{Shape: s, Spec: spec(t, "")}}}).Code }
		var victims []TaskID
		for range 4 {
			victims = append(victims, r.started(sweep))
		}
		for _, id := range victims {
			r.report(id, 1, "w", AttemptResult{Reason: EndPreempted})
		}
		restart := len(r.log)
		if got := []Code{submit(sweep), submit(Shape{}), submit(Shape{}), submit(Shape{})}; got[0] != CodeQueueFull || got[1] != want || got[2] != want || got[3] != CodeQueueFull {
			t.Errorf("level %d: more preemptible work and three ordinary tasks get %v", level, got)
		}
		r.assign(victims[0], 2, "w")
		r.ok(CmdCancel, Cancel{victims})
		if len(r.s.m.requeued) > 0 {
			t.Errorf("level %d: %v are still counted", level, r.s.m.requeued)
		}
		replay(t, r, restart)
	}
}
