package fsm

import (
	"testing"
	"time"
)

func (r *rig) submitFor(owner string, s Shape) TaskID {
	r.t.Helper()
	command, err := NewCommand(CmdSubmit, RequestID{}, owner, Submit{[]Submission{{Shape: s, Spec: spec(r.t, "")}}})
	if err != nil {
		r.t.Fatal(err)
	}
	return r.batch(command).Results[0].First
}

// playPreemptor has bob do one thing for each letter, a second apart, beside alice's preemptible task.
// It returns how long his pause then lasts.
func playPreemptor(t *testing.T, level uint32, steps string) time.Duration {
	r := newRigAt(t, level)
	victim := r.started(r.wholeNode(true))
	older := r.submitFor("bob", Shape{})
	preempt := func(owner string, end func(TaskID)) {
		id := r.submitFor(owner, r.wholeNode(false))
		attempt := r.task(victim).Attempt
		r.claim(id, victim)
		r.report(victim, attempt, "w", AttemptResult{Reason: EndPreempted})
		end(id)
		r.assign(victim, attempt+1, "w")
	}
	cancel := func(id TaskID) {
		r.ok(CmdCancel, Cancel{[]TaskID{id}})
		r.report(id, 1, "w", AttemptResult{Reason: EndCancelled})
	}
	for _, step := range steps {
		r.now += second
		switch step {
		case 'c': // preempts, and cancels
			preempt("bob", cancel)
		case 'l': // preempts, and cancels much later
			preempt("bob", func(id TaskID) {
				r.now += int64(ClaimTimeout) + second
				cancel(id)
			})
		case 's': // preempts, and succeeds
			preempt("bob", func(id TaskID) { r.report(id, 1, "w", AttemptResult{Reason: EndExit}) })
		case 'f': // preempts, and fails
			preempt("bob", func(id TaskID) { r.report(id, 1, "w", AttemptResult{Reason: EndExit, ExitCode: 1}) })
		case 'n': // succeeds without preempting
			r.attemptOn(r.submitFor("bob", Shape{}), AttemptResult{Reason: EndExit})
		case 'u': // cancels a task that has preempted nothing
			r.ok(CmdCancel, Cancel{[]TaskID{r.submitFor("bob", Shape{})}})
		case 'p': // a preemptible task succeeds
			r.attemptOn(r.submitFor("bob", Shape{Preemptible: true}), AttemptResult{Reason: EndExit})
		case 'o': // a task from before succeeds
			r.attemptOn(older, AttemptResult{Reason: EndExit})
		case 'a': // alice preempts her own task, and cancels
			preempt("alice", cancel)
		case 'w':
			r.now += 60 * second
		case 'W':
			r.now += int64(cancellationsKept)
		}
	}
	if until := PreemptsAfter(r.s, r.task(victim)); until != 0 {
		t.Errorf("%s: alice must pause", steps)
	}
	if until := PreemptsAfter(r.s, &TaskView{Owner: "bob", Shape: &Shape{BurstCPUMillis: 1000}}); until != 0 {
		t.Errorf("%s: the pause holds a workspace", steps)
	}
	return time.Duration(max(0, PreemptsAfter(r.s, &TaskView{Owner: "bob", Shape: &Shape{}})-r.now))
}

func TestPauseFollowsFourCancellationsInARow(t *testing.T) {
	const first = firstPreemptPause
	for steps, want := range map[string]time.Duration{
		"ccc": 0, "cccc": first, "ccccwc": 2 * first, "ccccwcwc": 4 * first,
		"cccsc": 0, "cccfc": 0, "cccnc": 0, "cscscsc": 0, "cccscccc": first,
		"cccoc": first, "cccpc": first,
		"ccccs": first - time.Second, "ccccwsc": 0,
		"cccl": 0, "cccu": 0, "cccWc": 0, "aaaa": 0,
	} {
		if got := playPreemptor(t, FeatureLevel, steps); got != want {
			t.Errorf("%s: a pause of %v, want %v", steps, got, want)
		}
	}
	if got := playPreemptor(t, cancellationStreakLevel-1, "cccsc"); got != first {
		t.Errorf("an older level decides otherwise than it did: %v", got)
	}
}
