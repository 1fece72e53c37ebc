package fsm

import "testing"

func TestDeletedJobLeavesOnlyTheTasksThatAreNeeded(t *testing.T) {
	r := newJobRig(t, Limits{})
	job := JobID(r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 3))}).First)
	tasks := r.advanceJobs()
	unneeded, awaited, held := tasks[0].ID, tasks[1].ID, tasks[2].ID
	plain := r.submit(Shape{CPUMillis: 100, MemoryBytes: 1 << 20})
	for _, id := range []TaskID{unneeded, awaited, held, plain} {
		r.runTask(id, 0)
	}
	r.advanceJobs()
	r.ok(CmdSetTaskFiles, SetTaskFiles{Put: []TaskFiles{{Namespace: DefaultNamespace, Task: held, Attempt: 1, Logs: "digest"}}})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("b", 1, Need{Task: awaited}))})

	for _, id := range []JobID{job, 0} { // 0 is the job of plain tasks
		if result := r.do(CmdForgetJobTasks, ForgetJobTasks{id}); result.Code != CodeConflict {
			t.Errorf("job %d, which was not deleted: %+v", id, result)
		}
	}
	r.ok(CmdDeleteJob, JobRef{job})
	r.ok(CmdForgetJobTasks, ForgetJobTasks{job})
	for id, want := range map[TaskID]bool{unneeded: true, awaited: false, held: false, plain: false} {
		if r.s.Forgotten(id) != want {
			t.Errorf("task %s is forgotten: want %v", id, want)
		}
	}
	replay(t, r, 3)
}
