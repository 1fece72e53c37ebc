package fsm

import (
	"testing"
	"time"
)

func TestSettingTheTimeForwardShortensNothing(t *testing.T) {
	r := newLatestRig(t, Limits{})
	start := r.startCommand("user:alice", 0)
	start.Options = WorkspaceOptions{TTL: new(time.Hour), Delete: new(true)}
	r.ok(CmdStartWorkspace, start)
	running := r.startAttempt(Shape{RunTimeout: 6 * time.Hour})
	queued := r.submit(Shape{QueueTimeout: time.Hour})
	r.now += oneMinute
	r.ok(CmdTick, nil)
	left := func() [3]int64 {
		m := r.s.m
		w, _ := m.findWorkspace("default/dev")
		run, _ := m.tasks.get(running).timerAt(FeatureLevel)
		queue, _ := m.tasks.get(queued).timerAt(FeatureLevel)
		return [3]int64{run - m.now, queue - m.now, w.DeadlineAt(m.now) - m.now}
	}
	before := left()
	for range 2 {
		r.ok(CmdSetTime, SetTime{To: r.now + 15*twoDays})
		r.now = r.s.Now()
		r.ok(CmdTick, nil)
		if after := left(); after != before {
			t.Fatalf("the run, the wait and the workspace have %v left, and had %v", after, before)
		}
	}
	if r.task(running).StartedAt != epoch || !ClockOf(r.s).Held() {
		t.Errorf("the attempt started at %d, and the clock is %+v", r.task(running).StartedAt, ClockOf(r.s))
	}
	replay(t, r, len(r.log)-2)
}
