package run

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"holdfast/chaos/fault"
	"holdfast/chaos/history"
	"holdfast/chaos/scenario"
)

const (
	// biteFor is how long a fault may take to bite beyond its own time.
	biteFor = 60 * time.Second
	// healFor bounds one heal and the proof of it. It is above the time in
	// which gossip forgets a node, so that a return by itself is seen, and above
	// that in which a guardian gives a node up.
	healFor = 130 * time.Second
)

// faults takes every step of the plan at its time, and returns when the load's
// time is over and all is healed.
func (r *runner) faults(ctx context.Context) {
	begun := time.Now()
	plan := r.scn.Plan(r.opt.Seed)
	r.tell("phase", "", "break it: %d faults in %s", len(plan), r.scn.Workload.For)
	var wg sync.WaitGroup
	for _, step := range plan {
		pass(ctx, time.Until(begun.Add(step.At.D())))
		if ctx.Err() != nil {
			break
		}
		wg.Go(func() { r.strike(ctx, step, step.Seed(r.opt.Seed)) })
	}
	pass(ctx, time.Until(begun.Add(r.scn.Workload.For.D())))
	wg.Wait()
}

// strike does one fault. Its heal comes also after a halt.
func (r *runner) strike(ctx context.Context, step scenario.Step, seed uint64) {
	s, err := r.field.prepare(ctx, step, seed)
	if err != nil {
		if ctx.Err() != nil {
			return
		}
		r.tap.Count(func(t *scenario.Tally) { t.Skipped++ })
		r.note("%s was left out: %v", describe(step), err)
		return
	}
	defer s.Release()
	id := r.hist.NextID()
	r.hist.Add(history.Event{Kind: history.Inject, ID: id, Fault: s.Fault()})
	r.tap.Count(func(t *scenario.Tally) { t.Injected++ })
	r.tell("fault", step.Fault, "%s", describe(step, s.Names()...))

	bite, cancel := context.WithTimeout(ctx, step.For.D()+biteFor)
	defer cancel()
	begun := time.Now()
	text, err := "", s.Inject(bite)
	if err == nil {
		text, err = s.Bit(bite)
	}
	if err == nil {
		r.hist.Add(history.Event{Kind: history.Bit, ID: id, Text: text})
		r.tap.Count(func(t *scenario.Tally) { t.Bit++ })
		r.tell("fault", step.Fault, "%s took effect: %s", step.Fault, text)
		s.Last(ctx, step.For.D()-time.Since(begun))
	} else if ctx.Err() == nil {
		r.failed(step, "inject", err)
	}
	r.heal(ctx, s, step, id)
}

func (r *runner) heal(ctx context.Context, s strike, step scenario.Step, id int64) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), healFor)
	defer cancel()
	r.hist.Add(history.Event{Kind: history.Heal, ID: id})
	err := s.Heal(ctx)
	text := ""
	if err == nil {
		text, err = s.Healed(ctx)
	}
	if err != nil {
		r.failed(step, "heal", err)
		if r.opt.Real != nil { // people use it: nothing more may be broken
			r.tap.Count(func(t *scenario.Tally) {
				t.Unhealed = append(t.Unhealed, fmt.Sprintf("%s on %v: %v", step.Fault, s.Names(), err))
			})
			r.stop(errors.New("a fault was not seen to be healed"))
		}
		return
	}
	r.hist.Add(history.Event{Kind: history.Healed, ID: id, Text: text})
	r.tell("fault", step.Fault, "%s healed: %s", step.Fault, text)
}

// failed tells of a fault that did not do what it should.
func (r *runner) failed(step scenario.Step, what string, err error) {
	var v *fault.Violation
	if errors.As(err, &v) {
		r.tap.Count(func(t *scenario.Tally) { t.Violations = append(t.Violations, v.What) })
	}
	r.note("%s %s: %v", what, describe(step), err)
}

// describe is a step's fault, with the role and the nodes if it has any.
func describe(step scenario.Step, nodes ...string) string {
	text := step.Fault
	if role := step.On.String(); role != "" {
		text += " on " + role
	}
	if len(nodes) > 0 {
		text += " " + fmt.Sprint(nodes)
	}
	return text
}
