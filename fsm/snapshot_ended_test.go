package fsm

import (
	"fmt"
	"slices"
	"testing"
)

func namesOf(changes []RestoreChange, kind, effect string) []string {
	for _, c := range changes {
		if c.Kind == kind && c.Effect == effect {
			return c.Names
		}
	}
	return nil
}

func (r *rig) queuedIDs() (ids []TaskID) {
	for _, task := range r.advanceJobs() {
		ids = append(ids, task.ID)
	}
	slices.Sort(ids)
	return ids
}

// labSinceItsBackup has a pipeline that has gone on (j1), a cancelled job (j2) and its dependent (j3), a deleted
// job (j4), one that has not begun (j5), and the later jobs j6, which has ended, and j7, which has not.
func labSinceItsBackup(t *testing.T) (r *rig, backup []byte) {
	r = newJobRig(t, Limits{})
	submit := func(steps ...StepPlan) { r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(steps...)}) }
	submit(r.step("first", 1), r.step("second", 2, Need{Step: 0})) // t1
	submit(r.step("cancelled", 1))                                 // t2
	submit(r.step("dependent", 1, Need{Job: 2}))
	submit(r.step("deleted", 1)) // t3
	submit(r.step("idle", 1))    // t4
	backup = r.backUp()

	r.runTask(1, 0)
	r.ok(CmdSetTaskFiles, SetTaskFiles{Put: []TaskFiles{{Namespace: DefaultNamespace, Task: 1, Attempt: 1, Logs: "log"}}})
	r.advanceJobs() // t5 and t6
	r.runTask(5, 0)
	r.assign(6, 1, "w")
	r.ok(CmdCancelJob, JobRef{2})
	r.runTask(3, 0)
	submit(r.step("later", 1)) // t7
	r.runTask(7, 0)
	submit(r.step("unfinished", 1)) // t8
	r.advanceJobs()
	r.ok(CmdDeleteJob, JobRef{4})
	return r, backup
}

func TestRestoreNamesTheJobsThatRunAgain(t *testing.T) {
	r, backup := labSinceItsBackup(t)
	outcome := r.restoreWith(backup, RestoreOptions{})
	if got := fmt.Sprint(namesOf(outcome.Changes, "jobs", EffectRerun), r.queuedIDs()); got != "[j1 j2 j3 j4] [t1 t2 t3 t4]" {
		t.Errorf("the jobs that are named, and the queued tasks: %s", got)
	}
}

func TestRestoreKeepsWhatHasEnded(t *testing.T) {
	r, backup := labSinceItsBackup(t)
	for range 2 { // a repeat changes nothing
		r.restoreWith(backup, RestoreOptions{KeepEnded: true})
		var states []TaskState
		for id := range JobID(7) {
			states = append(states, r.job(id+1).State)
		}
		if want := []TaskState{Running, Cancelled, Cancelled, 0, Running, Succeeded, 0}; !slices.Equal(states, want) {
			t.Fatalf("the jobs are %v, want %v", states, want)
		}
		if queued := r.queuedIDs(); !slices.Equal(queued, []TaskID{4, 6}) {
			t.Fatalf("%v are queued", queued)
		}
		if files, _ := r.s.FilesOf(DefaultNamespace, 1); files.Logs != "log" || r.task(1).Node != "w" || r.task(5).State != Succeeded {
			t.Fatalf("the first task has %+v, and the second is %s", files, r.task(5).State)
		}
	}
	if r.assign(6, 2, "n1") {
		t.Fatal("a task starts beside the attempt that the restore has superseded")
	}
	r.report(6, 1, "w", AttemptResult{Reason: EndCancelled})
	r.assign(6, 2, "w")
	r.report(6, 2, "w", AttemptResult{Reason: EndExit})
	if r.advanceJobs(); r.job(1).State != Succeeded {
		t.Errorf("the pipeline is %s", r.job(1).State)
	}
}

func TestKeepEndedNamesOnlyWhatItInterrupts(t *testing.T) {
	r, backup := labSinceItsBackup(t)
	outcome := r.restoreWith(backup, RestoreOptions{KeepEnded: true})
	got := fmt.Sprint(namesOf(outcome.Changes, "jobs", EffectRerun), namesOf(outcome.KeptEnded, "jobs", EffectKept), namesOf(outcome.KeptEnded, "deleted jobs", EffectKept))
	if got != "[j1] [j6 j3 j2] [j4]" {
		t.Errorf("run again, kept and deleted: %s", got)
	}
}

func TestKeepEndedKeepsArchivedTasksAndRevivesWorkspaces(t *testing.T) {
	r := newJobRig(t, Limits{})
	archived, discarded := r.submit(Shape{}), r.submit(Shape{})
	workspace, _ := Marshal(Spec{Command: []string{"true"}, Workspace: "dev"})
	r.ok(CmdCreateWorkspace, CreateWorkspace{Name: "dev", Owner: "alice", Task: Submission{Spec: workspace}})
	backup := r.backUp()
	r.runTask(archived, 0)
	r.runTask(discarded, 0)
	r.ok(CmdDeleteWorkspace, DeleteWorkspace{Namespace: DefaultNamespace, Name: "dev"})
	Blobs.Put(r.s.m, Blob{Namespace: DefaultNamespace, Digest: "segment"})
	groups := []SegmentGroup{{State: Succeeded, Tasks: NewTaskSet([]TaskID{archived})}, {State: Cancelled, Tasks: NewTaskSet([]TaskID{3})}}
	r.ok(CmdArchiveTasks, ArchiveTasks{Segment: &Segment{Namespace: DefaultNamespace, Blob: "segment", Groups: groups}, Discard: []TaskID{discarded}})

	r.restoreWith(backup, RestoreOptions{KeepEnded: true})
	_, ofTask := FindArchived(r.s, archived)
	_, ofWorkspace := FindArchived(r.s, 3)
	if queued := r.queuedIDs(); ofTask != Succeeded || ofWorkspace != 0 || !slices.Equal(queued, []TaskID{3}) {
		t.Errorf("the archive has the task as %d and the workspace as %d, and %v are queued", ofTask, ofWorkspace, queued)
	}
}

func TestKeepEndedLeavesAnotherClustersWorkAlone(t *testing.T) {
	original := newJobRig(t, Limits{})
	original.s.m.cluster.ID = "original"
	original.ok(CmdSubmitJob, SubmitJob{Plan: planOf(original.step("theirs", 1))})
	r := newJobRig(t, Limits{})
	r.now += second
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("ours", 2))})
	r.runTask(1, 0)
	r.runTask(2, 0)
	r.advanceJobs()
	backup := original.backUp()
	r.restoreWith(backup, RestoreOptions{KeepEnded: true})
	if queued := r.queuedIDs(); !slices.Equal(queued, []TaskID{1}) {
		t.Fatalf("%v are queued", queued)
	}
	r.assign(1, 2, "w")
	r.report(1, 2, "w", AttemptResult{Reason: EndExit})
	r.restoreWith(backup, RestoreOptions{KeepEnded: true})
	if queued := r.queuedIDs(); len(queued) > 0 || r.job(1).State != Succeeded {
		t.Errorf("after a second restore, %v are queued", queued)
	}
}

func TestKeepEndedWakesATaskThatWaitsForAVolume(t *testing.T) {
	s := newVolumeScene(t)
	for range 2 {
		s.ok(CmdSubmitJob, SubmitJob{Plan: s.planOfSpec(mounting("data", VolumeReadWrite))})
	}
	backup := s.backUp()
	s.assign(1, 1, "w")
	s.assign(2, 1, "w")
	if volumeWaiters.Len(s.s) != 1 {
		t.Fatal("the second writer does not wait for the first")
	}
	s.restoreWith(backup, RestoreOptions{KeepEnded: true})
	s.ok(CmdCancelJob, JobRef{1})
	s.report(1, 1, "w", AttemptResult{Reason: EndCancelled})
	if s.assign(2, 1, "w"); s.task(2).State != Running {
		t.Error("it still waits, although the volume is free")
	}
}

func TestKeepEndedLosesNothingOfABackupThatIsAhead(t *testing.T) {
	for name, c := range map[string]struct {
		since  func(*rig)
		queued []TaskID
		first  TaskState
	}{
		"a task": {func(r *rig) { r.submit(Shape{}) }, []TaskID{1, 2}, Running},
		"an end": {func(r *rig) { r.runTask(1, 0) }, nil, Succeeded},
		"a job": {func(r *rig) {
			r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("next", 1, Need{Job: 1}))})
		}, []TaskID{1}, Running},
	} {
		ahead, behind := newJobRig(t, Limits{}), newJobRig(t, Limits{})
		for _, r := range []*rig{ahead, behind} {
			r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("main", 1))})
		}
		c.since(ahead)
		behind.restoreWith(ahead.backUp(), RestoreOptions{KeepEnded: true})
		queued := behind.queuedIDs()
		if !slices.Equal(queued, c.queued) || behind.job(1).State != c.first || Jobs.Len(behind.s) != Jobs.Len(ahead.s) {
			t.Errorf("ahead by %s: %v are queued, and the first of %d jobs is %s", name, queued, Jobs.Len(behind.s), behind.job(1).State)
		}
	}
}

func TestKeepEndedRevivesAWorkspaceWhoseEndIsStillInTheState(t *testing.T) {
	r := newJobRig(t, Limits{})
	workspace, _ := Marshal(Spec{Command: []string{"true"}, Workspace: "dev"})
	r.ok(CmdCreateWorkspace, CreateWorkspace{Name: "dev", Owner: "alice", Task: Submission{Spec: workspace}})
	backup := r.backUp()
	r.ok(CmdDeleteWorkspace, DeleteWorkspace{Namespace: DefaultNamespace, Name: "dev"})
	r.restoreWith(backup, RestoreOptions{KeepEnded: true})
	if state := r.task(1).State; state != Queued {
		t.Errorf("the workspace's task is %s", state)
	}
}

func TestKeptWorkMountsTheVolumeThatItHad(t *testing.T) {
	s := newVolumeScene(t)
	runWriter := func(id TaskID) {
		s.ok(CmdSubmitJob, SubmitJob{Plan: s.planOfSpec(mounting("data", VolumeReadWrite))})
		s.runTask(id, 1)
		s.advanceJobs()
	}
	runWriter(1)
	backup := s.backUp()
	s.ok(CmdDeleteJob, JobRef{1})
	s.ok(CmdDeleteVolume, s.ref)
	s.now += second
	s.emptyVolume("data")
	runWriter(2)
	s.restoreWith(backup, RestoreOptions{KeepEnded: true})
	for id, isRenamed := range map[JobID]bool{1: true, 2: false} {
		ofJob, ofTask := s.job(id).Plan.Steps[0].Template().Shape.Volumes[0].Name, s.task(TaskID(id)).Shape.Volumes[0].Name
		if ofJob != ofTask || (ofJob != "data") != isRenamed {
			t.Errorf("%s mounts %s, and its task %s", id, ofJob, ofTask)
		}
	}
}

func TestRestoreNamesADeletedJobThatHadNoTasks(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("main", 1))})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("dependent", 1, Need{Job: 1}))})
	backup := r.backUp()
	r.ok(CmdCancelJob, JobRef{2})
	r.advanceJobs()
	r.ok(CmdDeleteJob, JobRef{2})
	keepEnded := RestoreOptions{KeepEnded: true}
	if again := namesOf(r.restoreWith(backup, keepEnded).Changes, "jobs", EffectRerun); len(again) != 0 {
		t.Errorf("the first restore runs %v again", again)
	}
	if again := namesOf(r.restoreWith(backup, keepEnded).Changes, "jobs", EffectRerun); len(again) != 1 {
		t.Errorf("the second restore revives the job, and names %v", again)
	}
}
