package check

import (
	"strings"
	"time"

	"holdfast/chaos/history"
)

// checkRules: retries and deadlines are those of the spec. No timeout may be
// over before its time has passed since the submission by the history's clock.
// By the cluster's own clock, which is finer, those of queues and retries are
// judged too while no fault moves the clocks of nodes. The run timeout is not:
// the worker measures it by its own, and the cluster's may lose the time that an
// election takes.
func checkRules(j *judge) func() Verdict {
	v := Verdict{
		Check: "retry-and-deadline-rules", Guards: []string{"P2"}, Kind: Safety, Unit: "tasks with known rules whose end was seen",
		Claim: "no task was tried less or more often, or ended earlier, than its spec says",
	}
	moved := false
	j.onEvent = append(j.onEvent, func(e *history.Event) {
		moved = moved || e.Kind == history.Inject && e.Fault != nil && strings.HasPrefix(e.Fault.Type, "clock")
	})
	return func() Verdict {
		if moved {
			v.note("clocks were moved: timeouts are judged by the history's clock alone")
		}
		for _, l := range j.lives {
			if l.rules == nil {
				continue
			}
			if end := l.final(); end != nil {
				v.Judged++
				for _, why := range broken(l.rules, end, j.limits.MaxLost, !moved) {
					v.violate(l.read, l, "%s: %s", describe(end), why)
				}
				if why := hasty(l, end); why != "" {
					v.violate(l.read, l, "%s: %s", describe(end), why)
				}
			}
			if moved {
				continue
			}
			for i := 1; i < len(l.views); i++ {
				a, b := l.views[i-1], l.views[i]
				if a.State == "queued" && a.RetryAt > 0 && b.Attempt == a.Attempt+1 && b.Started > 0 && b.Started < a.RetryAt {
					v.violate(l.read, l, "attempt %d began %s before its retry was due", b.Attempt, time.Duration(a.RetryAt-b.Started))
				}
			}
		}
		return v.end("no end of a task with known rules was seen")
	}
}

// hasty tells of a timeout that was over too soon by the history's clock: the
// task was there at the earliest when its first submission was sent. The
// cluster's time may go a tenth faster while it catches up with a clock.
func hasty(l *life, end *history.View) string {
	wait := int64(0)
	switch {
	case end.State == "expired":
		wait = l.rules.QueueTimeout
	case end.State == "failed" && end.Reason == "timeout":
		wait = l.rules.RunTimeout
	}
	if passed := l.seen - l.sentAt; l.sent > 0 && l.seen > 0 && passed+passed/10 < wait {
		return sprint("it was sent %s before that was seen, and has %s", time.Duration(passed), time.Duration(wait))
	}
	return ""
}

// broken lists the rules that a task's end breaks, those of time only by a
// clock that can be trusted.
func broken(r *history.Rules, end *history.View, maxLost int, clock bool) []string {
	var out []string
	say := func(format string, args ...any) { out = append(out, sprint(format, args...)) }
	waited := end.Finished - end.Submitted
	if most := r.RetryLimit + 1 + maxLost; end.Attempt > most {
		say("at most %d attempts are possible", most)
	}
	if most := r.RetryLimit + 1; end.Failures > most || end.Failures == most && end.State == "succeeded" {
		say("%d attempts failed, and it may be retried %d times", end.Failures, r.RetryLimit)
	}
	switch end.State {
	case "succeeded":
		if r.RunTimeout > 0 && r.Takes > r.RunTimeout {
			say("it takes %s and has %s", time.Duration(r.Takes), time.Duration(r.RunTimeout))
		}
		if end.Attempt < r.Fails+1 {
			say("it fails %d times before it can succeed", r.Fails)
		}
		if r.Fails > r.RetryLimit {
			say("it fails %d times and may be retried %d times", r.Fails, r.RetryLimit)
		}
	case "expired":
		switch {
		case r.QueueTimeout == 0:
			say("it has no queue timeout")
		case clock && end.Finished > 0 && end.Submitted > 0 && waited < r.QueueTimeout:
			say("it waited %s of %s", time.Duration(waited), time.Duration(r.QueueTimeout))
		}
	case "failed":
		switch end.Reason {
		case "lost", "shutdown":
			if r.OnLost != "fail" && end.Attempt < maxLost {
				say("a task that is lost is retried")
			}
		default:
			if end.Attempt < r.RetryLimit+1 {
				say("it has %d retries", r.RetryLimit)
			}
		}
		if end.Reason == "timeout" && r.RunTimeout == 0 {
			say("it has no run timeout")
		}
	}
	return out
}

// checkLeases: no lease ended that nothing ended. An attempt whose node is taken
// for lost is tried again, which every other check allows.
func checkLeases(j *judge) func() Verdict {
	v := Verdict{
		Check: "leases-hold", Guards: []string{"P3"}, Kind: Bounded, Unit: "attempts of ended tasks",
		Claim: "no more attempts were lost with their node than the scenario allows",
	}
	return func() Verdict {
		if j.limits.Lost == nil {
			return v.end("the scenario allows any number of lost attempts")
		}
		lost := 0
		var found []Violation
		for _, l := range j.lives {
			end := l.final()
			if end == nil {
				continue
			}
			v.Judged += int64(end.Attempt)
			if end.Lost > 0 {
				lost += end.Lost
				found = append(found, Violation{At: l.read, Task: l.task, Key: l.key, Text: sprint("%d of its %d attempts were lost with their node", end.Lost, end.Attempt)})
			}
		}
		if lost > *j.limits.Lost {
			for _, x := range found {
				v.add(x)
			}
		}
		return v.end("no attempt of a task that ended was seen")
	}
}

// checkEnds: what was accepted comes to an end once the load is over.
func checkEnds(j *judge) func() Verdict {
	v := Verdict{
		Check: "every-task-ends", Guards: []string{"P1"}, Kind: Recovery, Unit: "acknowledged tasks that were read after the load was over",
		Claim: "every acknowledged task had ended when the load was over and all was healed",
	}
	return func() Verdict {
		settled, ok := j.begun[history.Settled]
		unseen := 0
		for _, l := range j.lives {
			if l.acked == nil || !ok {
				continue
			}
			if l.final() != nil {
				v.Judged++
			} else if l.read >= settled {
				v.Judged++
				v.violate(l.read, l, "still %s", describe(l.views[len(l.views)-1]))
			} else {
				unseen++
			}
		}
		if unseen > 0 {
			v.note("%d more are not judged: no read saw their end, and none showed them after the load", unseen)
		}
		return v.end("no task was read after the load was over")
	}
}
