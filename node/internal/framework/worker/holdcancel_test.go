package worker

import (
	"testing"
	"time"

	"holdfast/fsm"
)

type signalled struct{ stops, kills int }

func (s *signalled) Stop(time.Duration) { s.stops++ }
func (s *signalled) Kill()              { s.kills++ }

func runningAttempt(grace time.Duration) (Run, *signalled) {
	sandbox := new(signalled)
	a := &attempt{spec: &fsm.Spec{KillGrace: grace}, sandbox: sandbox, phase: running, beganAt: time.Now()}
	return Run{worker: &Worker{cfg: Config{Now: time.Now}}, attempt: a}, sandbox
}

func TestOnlyACancelWithGraceIsHeld(t *testing.T) {
	for name, c := range map[string]struct {
		reason        fsm.EndReason
		graceful      bool
		held, release signalled
	}{
		"a cancel":   {fsm.EndCancelled, true, signalled{}, signalled{stops: 1}},
		"a kill":     {fsm.EndCancelled, false, signalled{kills: 1}, signalled{kills: 1}},
		"a shutdown": {fsm.EndShutdown, true, signalled{stops: 1}, signalled{stops: 1}},
	} {
		run, sandbox := runningAttempt(time.Minute)
		cancelled, release := run.HoldCancel()
		run.attempt.end(c.reason, c.graceful)
		if *sandbox != c.held || (len(cancelled) == 1) != (c.held == signalled{}) {
			t.Errorf("%s: while it is held, the sandbox has got %+v", name, *sandbox)
		}
		release()
		if *sandbox != c.release {
			t.Errorf("%s: the sandbox has got %+v", name, *sandbox)
		}
	}
}

func TestTimeEndsWithTheGraceOrElseTheTimeout(t *testing.T) {
	for name, c := range map[string]struct {
		timeout, grace time.Duration
		stopped, want  bool
	}{
		"without a timeout":    {},
		"before the timeout":   {timeout: 2 * time.Hour},
		"after the timeout":    {timeout: time.Hour, want: true},
		"within its grace":     {timeout: time.Hour, grace: time.Hour, stopped: true},
		"after a stop's grace": {stopped: true, want: true},
	} {
		run, _ := runningAttempt(c.grace)
		run.attempt.runTimeout, run.attempt.beganAt = c.timeout, time.Now().Add(-time.Hour)
		run.CommandExited()
		if c.stopped {
			run.attempt.end(fsm.EndTimeout, true)
		}
		if got := run.OutOfTime(); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
