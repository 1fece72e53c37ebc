package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"holdfast/chaos/suite"
)

func TestTaskSet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ids := rapid.SliceOfDistinct(rapid.Map(rapid.Uint64Range(1, 300), func(n uint64) TaskID { return TaskID(n) }), rapid.ID).Draw(t, "ids")
		slices.Sort(ids)
		set := NewTaskSet(ids)
		if got := slices.Collect(set.All()); !slices.Equal(got, ids) {
			t.Fatalf("got %v", got)
		}
		for id := range TaskID(302) {
			if set.has(id) != slices.Contains(ids, id) {
				t.Fatalf("wrong about %s", id)
			}
		}
	})
}

// finishTasks submits and cancels n tasks, and returns the first.
func (r *rig) finishTasks(namespace string, n int) TaskID {
	first := r.ok(CmdSubmit, Submit{slices.Repeat([]Submission{{Shape{Namespace: ShapeNamespace(namespace)}, spec(r.t, "x")}}, n)}).First
	var cancel Cancel
	for i := range n {
		cancel.Tasks = append(cancel.Tasks, first+TaskID(i))
	}
	r.ok(CmdCancel, cancel)
	return first
}

func (r *rig) putChunk(namespace, digit string, size int64) string {
	digest := strings.Repeat(digit, 64)
	r.ok(CmdPutBlob, PutBlob{Blob: Blob{Namespace: namespace, Digest: digest, Size: size, Object: "o" + digit}})
	return digest
}

// archiveAll plays the leader.
func (r *rig) archiveAll() {
	for {
		tasks := r.s.ToArchive(MaxSegmentTasks, r.now)
		if len(tasks) == 0 {
			return
		}
		var ids []TaskID
		for _, t := range tasks {
			ids = append(ids, t.ID)
		}
		namespace := NamespaceName(tasks[0].Shape.Namespace)
		r.ok(CmdArchiveTasks, ArchiveTasks{Segment: &Segment{
			Namespace: namespace, Blob: r.putChunk(namespace, "a", 1), Groups: []SegmentGroup{{State: Cancelled, Tasks: NewTaskSet(ids)}},
		}})
	}
}

// guards P14
func TestFloodMovesOnlyItsOwnTasks(t *testing.T) {
	r := newJobRig(t, Limits{FinishedKept: 100})
	r.ok(CmdArchiveTasks, ArchiveTasks{})
	r.ok(CmdPutNamespace, PutNamespace{Name: "flood"})
	quiet, flood := r.finishTasks(DefaultNamespace, 40), r.finishTasks("flood", 5000)
	r.archiveAll()
	if kept := r.s.Counts().Kept; kept != 100 {
		t.Errorf("%d tasks are in the state", kept)
	}
	for i := range TaskID(40) {
		r.task(quiet + i)
	}
	for id := flood; id < flood+5000; id++ {
		_, kept := r.s.Task(id)
		if s, state := FindArchived(r.s, id); kept == (state == Cancelled && s.Namespace == "flood") {
			t.Fatalf("task %s: in the state %v, in the archive as %v", id, kept, state)
		}
	}

	restored := newJobRig(t, Limits{FinishedKept: 100})
	if err := restored.restoreBackupOf(r); err != nil {
		t.Fatal(err)
	}
	if _, state := FindArchived(restored.s, flood); state != Cancelled {
		t.Error("a backup lacks the archive")
	}
	r.ok(CmdDeleteNamespace, DeleteNamespace{"flood"})
	if n := Segments.Len(r.s); n != 0 {
		t.Errorf("%d segments outlive their namespace", n)
	}
}

// guards P14
func TestStalledArchiveRefusesWork(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	r := newJobRig(t, Limits{FinishedKept: 100, QueueBound: 10_000})
	r.ok(CmdArchiveTasks, ArchiveTasks{})
	for range archiveLag/10_000 + 1 {
		r.finishTasks(DefaultNamespace, 10_000)
	}
	batch := Submit{slices.Repeat([]Submission{{Spec: spec(t, "x")}}, 101)}
	if res := r.do(CmdSubmit, batch); res.Code != CodeQueueFull || !strings.Contains(res.Detail, "archive") {
		t.Fatalf("got %+v", res)
	}
	r.task(1)
	r.ok(CmdArchiveTasks, ArchiveTasks{Discard: []TaskID{1}})
	r.ok(CmdSubmit, batch)
}

// guards P14
func TestFloodEvictsOnlyItsOwnJobs(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdPutNamespace, PutNamespace{Name: "flood"})
	finish := func(namespace string) {
		step := r.step("a", MaxJobTasks)
		step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: Shape{Namespace: ShapeNamespace(namespace)}})
		step.MaxParallel = 1
		id := r.ok(CmdSubmitJob, SubmitJob{Plan: JobPlan{Namespace: namespace, Steps: []StepPlan{step}}}).First
		r.ok(CmdCancelJob, JobRef{JobID(id)})
	}
	finish(DefaultNamespace)
	for range 30 {
		finish("flood")
	}
	if r.job(1).ID != 1 || r.job(2).ID != 0 {
		t.Errorf("the oldest jobs are %v and %v", r.job(1).ID, r.job(2).ID)
	}
}

func TestCancelledAttemptStoresOutputsUntilItReports(t *testing.T) {
	r := newJobRig(t, Limits{})
	id := r.submit(Shape{})
	r.assign(id, 1, "w")
	r.ok(CmdCancel, Cancel{[]TaskID{id}})
	files := SetTaskFiles{Put: []TaskFiles{{Namespace: DefaultNamespace, Task: id, Attempt: 1, Outputs: r.putChunk(DefaultNamespace, "b", 3000)}}}
	r.ok(CmdSetTaskFiles, files)
	if used := BlobUsage(r.s, DefaultNamespace); used != 3000 {
		t.Errorf("3000 bytes of outputs are charged as %d", used)
	}
	r.report(id, 1, "w", AttemptResult{Reason: EndCancelled})
	if res := r.do(CmdSetTaskFiles, files); res.Code != CodeConflict || r.s.Stopping(id) {
		t.Errorf("after the report: %+v", res)
	}
}

func TestBackstopAllowsForTransfers(t *testing.T) {
	r := newRig(t, Limits{})
	r.node("w", func(n *Node) { n.FeatureLevel = FeatureLevel })
	raw, _ := Marshal(Spec{Command: []string{"true"}, Outputs: []string{"o"}})
	r.assign(r.ok(CmdSubmit, Submit{[]Submission{{Shape{RunTimeout: time.Second}, raw}}}).First, 1, "w")
	before, _ := r.s.NextDeadline()
	r.ok(CmdSetFeatureLevel, SetFeatureLevel{FeatureLevel})
	if after, _ := r.s.NextDeadline(); time.Duration(before-r.now) != time.Second+RunTimeoutGrace || time.Duration(after-before) != TransferGrace+RunTimerSlack {
		t.Errorf("the deadline is %v away, and %v after the upgrade", time.Duration(before-r.now), time.Duration(after-r.now))
	}
}
