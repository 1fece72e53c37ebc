package fsm

import (
	"iter"
	"slices"
	"time"
)

// This file decides which tasks may run again without being asked to. A task with only outputs
// leaves nothing behind, but one with a writable host mount, an rw volume or a service would write twice.

// writerTolerance is the least default tolerance of a task that writes shared state. It
// outlasts a reboot of the servers, which would otherwise fail the task.
const writerTolerance = 5 * time.Minute

// MustNotRepeat reports whether a task whose command may have run needs a person's decision before
// it runs again. It takes the shape and the encoded spec of a task, or of a step's template.
func MustNotRepeat(s *Shape, spec []byte) bool { return mustNotRepeatAt(FeatureLevel, s, spec) }

func mustNotRepeatAt(level uint32, s *Shape, spec []byte) bool {
	if s.OnLost == OnLostFail {
		return true
	}
	return writesSharedState(level, s, spec) && !s.IsSlurm() && !allowsRepeats(s, spec)
}

// writesSharedState reports whether a task has a writable host mount, an rw volume or a service
// that may keep what it is sent. It is false for a workspace, whose restart repeats no command.
func writesSharedState(level uint32, s *Shape, spec []byte) bool {
	writesService := level >= ServiceStateLevel && s.HasServices && !s.StatelessServices
	return (s.WritesVolume() || writesMount(spec) || writesService) && !isWorkspace(s, spec)
}

// DescribeSharedState names what a task writes to, if that is why it must not be repeated.
func DescribeSharedState(s *Shape, spec []byte) string {
	if s.WritesVolume() || writesMount(spec) {
		return "a mount or volume"
	}
	return "a service"
}

// WritesVolume reports whether a task of the shape is the one writer of some volume.
func (s *Shape) WritesVolume() bool {
	return slices.ContainsFunc(s.Volumes, func(mount VolumeMount) bool { return mount.Mode == VolumeReadWrite })
}

func isWorkspace(s *Shape, spec []byte) bool {
	return s.IsWorkspace() || specField(spec, specKeyWorkspace) != nil
}

// allowsRepeats reports whether the owner has chosen something that can run the command again at any point.
func allowsRepeats(s *Shape, spec []byte) bool {
	retriesAnyFailure := s.RetryLimit > 0 && len(s.RetryExitCodes) == 0
	return s.RetryChosen || retriesAnyFailure || s.BatchSize > 1 || s.RetryMemoryBytes > 0 || s.Preemptible ||
		specField(spec, specKeyResume) != nil
}

// mustNotRepeat is MustNotRepeat as the cluster's level has it.
func (m *machine) mustNotRepeat(t *task) bool {
	if m.cluster.Level < RunOnceLevel {
		return t.shape.OnLost == OnLostFail
	}
	return mustNotRepeatAt(m.cluster.Level, &t.shape.Shape, t.spec)
}

// settleLoss is settle for an attempt that its worker has ended, and not its command. The task
// must have its result. With neverRan, another attempt repeats nothing.
func (m *machine) settleLoss(t *task, notBefore int64, neverRan bool) {
	if t.shape.Gang.Follows() {
		m.finishFollower(t)
		return
	}
	if t.shape.Gang.Leads() {
		neverRan = !m.gangHasBegun(t)
	}
	t.lost++
	m.onLoss(t)
	switch {
	case m.mustNotRepeat(t) && !neverRan:
		m.recordFatalLoss(t)
		m.finish(t, Failed, EndLost)
	case t.lost >= MaxLostAttempts:
		m.finish(t, Failed, EndLost)
	default:
		m.requeue(t, notBefore)
	}
}

// isFailedLaunch reports whether a node has failed before it started an attempt's command. Unlike
// an attempt that is given back, that counts against the node and toward MaxLostAttempts.
func (m *machine) isFailedLaunch(r *AttemptReport) bool {
	return m.cluster.Level >= RunOnceLevel && r.Unstarted && r.Result.Reason == EndLost
}

// recordFatalLoss notes the attempt for which a task fails instead of running again.
func (m *machine) recordFatalLoss(t *task) {
	if m.cluster.Level < RunOnceLevel || isWorkspace(&t.shape.Shape, t.spec) {
		return
	}
	h, _ := attemptHistories.Get(m, t.id.String())
	h.Task = t.id
	h.FatalLoss = PastAttempt{Attempt: t.attempt, Node: m.lostOn(t), StartedAt: t.startedAt, EndedAt: m.now, Result: t.result.Outcome()}
	attemptHistories.Put(m, h)
}

// FatalLossesSince yields the lost attempts that have failed tasks which must not be repeated,
// at or after a time in Unix ns.
func FatalLossesSince(r Reader, since int64) iter.Seq2[TaskID, PastAttempt] {
	return func(yield func(TaskID, PastAttempt) bool) {
		for h := range attemptHistories.Scan(r, "", "") {
			if a := h.FatalLoss; a.Attempt != 0 && a.EndedAt >= since && !yield(h.Task, a) {
				return
			}
		}
	}
}

// announceWriterTolerances assigns the running writers again, which tells their workers of writerTolerance.
func (m *machine) announceWriterTolerances() {
	if m.cluster.Level < RunOnceLevel {
		return
	}
	for _, n := range m.nodeOrder {
		for _, t := range m.runningByID(n) {
			if writesSharedState(m.cluster.Level, &t.shape.Shape, t.spec) {
				m.change(ChangeAssigned, t, n.id)
			}
		}
	}
}
