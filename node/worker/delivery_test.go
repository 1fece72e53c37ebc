package worker

import (
	"testing"
	"time"

	"holdfast/fsm"
)

func TestResultIsRetriedForItsTolerance(t *testing.T) {
	for name, c := range map[string]struct {
		lostAfter, ran time.Duration
		ends           []fsm.EndReason
		want           time.Duration
	}{
		"as given":                 {2 * time.Hour, time.Second, nil, 2 * time.Hour},
		"a tenth of its age":       {0, 20 * time.Minute, nil, 2 * time.Minute},
		"at most five minutes":     {0, 10 * time.Hour, nil, 5 * time.Minute},
		"after a timeout":          {time.Hour, time.Second, []fsm.EndReason{fsm.EndTimeout}, time.Hour},
		"cancelled":                {time.Hour, time.Second, []fsm.EndReason{fsm.EndCancelled}, 0},
		"lost":                     {time.Hour, time.Second, []fsm.EndReason{fsm.EndLost}, 0},
		"shutdown after a timeout": {time.Hour, time.Second, []fsm.EndReason{fsm.EndTimeout, fsm.EndShutdown}, 0},
	} {
		now := time.Now()
		a := &attempt{spec: &fsm.Spec{Shape: fsm.Shape{LostAfter: c.lostAfter}}, beganAt: now.Add(-c.ran)}
		run := Run{worker: &Worker{cfg: Config{Now: func() time.Time { return now }}}, attempt: a}
		run.StopTimeout()
		for _, reason := range c.ends {
			a.end(reason, true)
		}
		var got time.Duration
		for ; run.MayRetry() && got < fsm.MaxLostAfter; got += time.Second {
			now = now.Add(time.Second)
		}
		if got != c.want {
			t.Errorf("%s: retried for %v, want %v", name, got, c.want)
		}
	}
}
