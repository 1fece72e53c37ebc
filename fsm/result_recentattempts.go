package fsm

import "iter"

// AttemptsEndedSince yields the past attempts that ended at or after a time, in Unix ns.
func AttemptsEndedSince(r Reader, since int64) iter.Seq2[TaskID, PastAttempt] {
	return func(yield func(TaskID, PastAttempt) bool) {
		for h := range attemptHistories.Scan(r, "", "") {
			for _, a := range h.Attempts {
				if a.EndedAt >= since && !yield(h.Task, a) {
					return
				}
			}
		}
	}
}
