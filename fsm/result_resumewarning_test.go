package fsm

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestResumingAfterAMemoryKillWarns(t *testing.T) {
	for name, c := range map[string]struct {
		level   uint32
		resume  bool
		earlier EndReason
		want    string
	}{
		"resumed after a kill":    {PastAttemptsLevel, true, EndOutOfMemory, memoryKillWarning},
		"started over":            {PastAttemptsLevel, false, EndOutOfMemory, ""},
		"resumed after a timeout": {PastAttemptsLevel, true, EndTimeout, ""},
		"before the upgrade":      {PastAttemptsLevel - 1, true, EndOutOfMemory, ""},
	} {
		r := newRigAt(t, c.level)
		id := r.submitWhole(Spec{Resume: c.resume, Shape: Shape{RetryLimit: 1}})
		r.attemptOn(id, AttemptResult{Reason: c.earlier})
		r.attemptOn(id, AttemptResult{Reason: EndExit})
		if v := r.task(id); v.State != Succeeded || v.Result.Message != c.want {
			t.Errorf("%s: %s with the message %q, want %q", name, v.State, v.Result.Message, c.want)
		}
	}
}

func TestMemoryKillWarningFitsBesideALongMessage(t *testing.T) {
	for _, prefix := range []string{"a", "ab"} { // one of them is cut inside a character
		r := newRigAt(t, PastAttemptsLevel)
		id := r.submitWhole(Spec{Resume: true, Shape: Shape{RetryLimit: 1}})
		r.attemptOn(id, AttemptResult{Reason: EndOutOfMemory})
		r.attemptOn(id, AttemptResult{Reason: EndExit, Message: prefix + strings.Repeat("é", 250)})
		got := r.task(id).Result.Message
		if !strings.HasPrefix(got, memoryKillWarning+"; "+prefix) || len(got) > MaxMessageBytes || !utf8.ValidString(got) {
			t.Errorf("the message is %q", got)
		}
		replay(t, r, len(r.log)-1)
	}
}
