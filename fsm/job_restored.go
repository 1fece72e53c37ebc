package fsm

import "slices"

func (p StepPlan) mustNotRepeat(level uint32) bool {
	return mustNotRepeatAt(level, &p.Template().Shape, p.Spec)
}

// Hold returns what keeps a restored job from running, if anything does.
func (j *Job) Hold(r Reader) (HeldWork, bool) {
	if Holds.Len(r) == 0 {
		return HeldWork{}, false
	}
	return FindHold(r, j.Plan.Namespace, HeldJob, j.ID.String())
}

// Hold returns what keeps a restored schedule from firing, if anything does.
func (s Schedule) Hold(r Reader) (HeldWork, bool) {
	return FindHold(r, s.Plan.Namespace, HeldSchedule, s.Name)
}

// mayRepeatTick reports whether catching up on a restored schedule's tick could
// repeat what the original cluster ran between its backup and the take-over.
func (s Schedule) mayRepeatTick(tx *Tx, tick int64) bool {
	last, restored := LastRestoration(tx)
	wasTheOriginals := restored && s.CreatedAt <= last.At && tick <= max(last.At, last.TakenOverAt)
	return wasTheOriginals && slices.ContainsFunc(s.Plan.Steps, func(p StepPlan) bool { return p.mustNotRepeat(tx.cluster.Level) })
}
