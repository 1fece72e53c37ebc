package fsm

import (
	"slices"
	"strings"
)

const memoryKillWarning = "an earlier attempt ran out of memory, and this one may have used its files: check them if the command goes on after a process is killed"

// warnOfEarlierMemoryKill is for a task that is about to succeed. The kernel kills single processes,
// so a script that resumes may have saved the partial output of one as finished work.
func (m *machine) warnOfEarlierMemoryKill(t *task) {
	if !t.mayHavePast() {
		return
	}
	h, _ := attemptHistories.Get(m, t.id.String())
	killed := slices.ContainsFunc(h.Attempts, func(a PastAttempt) bool { return a.Result.Reason == EndOutOfMemory })
	if !killed || !h.Resumes { // neither is recorded below PastAttemptsLevel
		return
	}
	message := memoryKillWarning
	if t.result.Message != "" {
		message += "; " + t.result.Message
	}
	message = message[:min(len(message), MaxMessageBytes)]
	t.result.Message = strings.ToValidUTF8(message, "")
}
