package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/jpillora/backoff"
	"github.com/prometheus/client_golang/prometheus"

	"holdfast/fsm"
)

const (
	// A round starts at most this many attempts: few while the cluster is
	// full, so that a look at a long queue stays cheap, and many while there is
	// room. An assignment takes some 70 bytes in the log: at most 70 KiB.
	smallRound = 64
	largeRound = 1024
	// firstClasses and lastClasses bound how many of a user's classes a round looks at. It
	// starts with few and looks further only while none of them can be placed,
	// so that a wall of unplaceable classes does not hide one that fits. Behind the
	// last it looks at all there are, and after a look in vain not before behindPause.
	firstClasses = 64
	lastClasses  = 8192
	behindPause  = time.Second

	// After a refused proposal the loop waits: short at first, because most
	// refusals are a queue that empties within a commit or two.
	firstBackoff = 10 * time.Millisecond
	lastBackoff  = time.Second
	// shortestWait keeps a deadline that the batch's time has not reached yet
	// (it is taken a moment before the timer's) from spinning the loop.
	shortestWait = time.Millisecond
)

// State is what the loop reads; *fsm.State is one.
type State interface {
	details
	PlanView(perClass, classes int) fsm.PlanView
	Openings(perClass, classes int) fsm.PlanView
	NextDeadline() (unixNano int64, ok bool)
	Now() int64 // of the last batch, Unix ns
}

// Config is what a Loop needs. State and Propose are required.
type Config struct {
	State State
	// Propose commits commands, waits until they are applied here, and returns
	// their results in order.
	Propose    func(ctx context.Context, commands [][]byte) ([]fsm.Result, error)
	Now        func() time.Time // the clock that stamps batches; nil = time.Now
	Jitter     func() float64   // 0 to 1; nil = math/rand
	Logger     hclog.Logger
	Registerer prometheus.Registerer // nil = no metrics
}

// Loop turns queued tasks into attempts while this node leads.
type Loop struct {
	// Postpone, if set before Run, picks the tasks of a plan that cannot start yet.
	Postpone func([]fsm.Assignment) fsm.PostponeTasks
	// Connected, if set before Run, reports whether a worker has a session with this leader.
	Connected func(fsm.NodeID) bool
	// Barred, if set before Run, reports whether a worker would only postpone a task because of its
	// owner. Such a task neither preempts nor reserves.
	Barred func(*fsm.TaskView) bool
	// Images, if set before Run, keeps workspaces from waiting for a pull.
	Images Images
	// Usage takes the measurements of workspaces.
	Usage Usage

	cfg     Config
	wake    chan struct{} // capacity 1: something changed since the last look
	turn    chan struct{} // capacity 1: held while a proposal is on its way, and by Hold
	joining joining
	shunned shunned
	metrics metrics
	inVain  time.Time // the last look behind lastClasses that found nothing; of Run alone

	reservations atomic.Value // []Reservation
	displaced    atomic.Value // []fsm.TaskID
}

// NewLoop makes a Loop. It does nothing until Run.
func NewLoop(cfg Config) *Loop {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Jitter == nil {
		cfg.Jitter = rand.Float64
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	return &Loop{cfg: cfg, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1), metrics: newMetrics(cfg.Registerer)}
}

// Notify looks at changes of the state; it never blocks.
func (l *Loop) Notify(changes []fsm.Change) {
	l.Usage.notify(changes)
	for i := range changes {
		if changes[i].Kind == fsm.ChangeAssigned {
			continue // our own doing; the round that did it looks again anyway
		}
		l.Wake()
		return
	}
}

// Wake makes the loop look at the state again; it never blocks. It is for what
// no change tells of.
func (l *Loop) Wake() {
	select {
	case l.wake <- struct{}{}:
	default: // one wake is enough
	}
}

// Hold returns when no assignment is on its way, and keeps any new one from being
// made until release is called. It is for whoever replaces the state by one that
// was made of it: an attempt that began between the two would be known to nobody,
// and its task, with the same attempt number, be given to another worker.
func (l *Loop) Hold(ctx context.Context) (release func(), err error) {
	select {
	case l.turn <- struct{}{}:
		return func() { <-l.turn }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for in-flight assignments: %w", ctx.Err())
	}
}

// Run plans for one office, until ctx ends. It starts with a look at
// everything, because changes from before the office were not told.
func (l *Loop) Run(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	bounds := Bounds{Tasks: smallRound, Classes: firstClasses}
	pauses := backoff.Backoff{Min: firstBackoff, Max: lastBackoff}
	defer l.joining.pause()
	defer l.reservations.Store([]Reservation(nil))
	defer l.displaced.Store([]fsm.TaskID(nil))
	var last time.Time // when the last round began
	early := newEarlyPlanner(l.cfg.State)
	past := newHistory(l.cfg.State, &l.Usage)
	past.images = l.Images
	past.barred = l.Barred
	view := l.cfg.State.PlanView(0, 0)
	past.began = max(view.Now, l.cfg.Now().UnixNano())
	l.Usage.restart(past.state, view.Workers)
	for ctx.Err() == nil {
		l.joining.begin()
		select {
		case <-l.wake: // this round sees that change
		default:
		}
		begin := l.cfg.Now()
		view := l.cfg.State.PlanView(bounds.Tasks, bounds.Classes)
		again := l.pass(&view)
		view.Now = max(view.Now, begin.UnixNano())
		reports := l.joining.now()
		worthWaiting := len(reports) > 0 && tooFewReports(reports, view, begin.Sub(last))
		if worthWaiting && len(past.round(view, bounds, nil).plan) == 0 {
			l.gather(ctx, timer, begin.Sub(last))
			continue
		}
		round := past.round(view, bounds, l.foresee(reports))
		again = min(again, round.validFor)
		l.metrics.planSeconds.Observe(l.cfg.Now().Sub(begin).Seconds())
		l.metrics.examined.Add(float64(round.examined + round.checks))
		walled := len(round.plan) == 0 && round.cutShort && len(view.Workers) > 0
		if walled && round.canWiden {
			bounds.Classes = min(4*bounds.Classes, lastClasses)
			continue
		}
		// A wall is likely to stand in the next round too.
		bounds.Classes = min(max(2*round.deepest, firstClasses), bounds.Classes)
		if walled {
			var early time.Duration
			round, early = l.behind(round, begin)
			again = min(again, early)
		}
		l.reservations.Store(round.reservations())
		l.displaced.Store(round.displaced)
		past.recordWorkspaceWaits(round)
		plan := round.plan
		bounds.Tasks = min(max(2*len(plan), smallRound), largeRound)

		tick, wait := l.nextTick()
		early.look(view, plan)
		if len(plan) > 0 || tick || len(reports) > 0 || early.recall {
			last = begin
			err := l.propose(ctx, round, tick, early)
			if err == nil {
				past.record(round)
				pauses.Reset()
				continue // what was just applied may leave room for more
			}
			if ctx.Err() != nil {
				return
			}
			if errors.Is(err, errPlanOutdated) {
				continue
			}
			l.metrics.failures.Inc()
			pause := pauses.Duration()
			l.cfg.Logger.Debug("assignments were not committed, trying again", "error", err, "after", pause)
			wait = pause/2 + time.Duration(l.cfg.Jitter()*float64(pause/2))
			timer.Reset(wait)
			l.joining.pause()
			select { // changes do not shorten the pause: they are what overload is made of
			case <-ctx.Done():
			case <-timer.C:
			}
			continue
		}
		timer.Reset(min(wait, again))
		select {
		case <-ctx.Done():
		case <-l.wake:
		case <-timer.C:
		}
	}
}

// round is plan for the loop, which can take a wider view, and knows of attempts that are ending.
func (h *history) round(view fsm.PlanView, bounds Bounds, ending []*fsm.TaskView) *planner {
	p := newPlanner(view, bounds, h)
	p.canWiden = len(view.Classes)+len(view.OverQuota) < lastClasses
	for _, t := range ending {
		p.release(t)
	}
	p.run()
	return p
}

// behind plans for what stands behind the last class that a round has looked at. If it
// is too early for a look, it returns that round, and says how long.
func (l *Loop) behind(round *planner, now time.Time) (_ *planner, early time.Duration) {
	if d := now.Sub(l.inVain); d >= 0 && d < behindPause {
		return round, behindPause - d
	}
	view := l.cfg.State.Openings(smallRound, firstClasses)
	l.pass(&view)
	view.Now = round.now
	holders := round.holders() // they go first, and keep their reservations
	view.Classes = slices.DeleteFunc(view.Classes, func(c fsm.ClassView) bool {
		return slices.ContainsFunc(holders, func(holder fsm.ClassView) bool { return holder.Shape == c.Shape })
	})
	view.Classes = append(view.Classes, holders...)
	round = round.past.plan(view, Bounds{Tasks: smallRound, Classes: lastClasses})
	if len(round.plan) == 0 {
		l.inVain = now
	}
	return round, round.validFor
}

// nextTick says whether a timer of the state is due, or how long until one is.
// The state's time never runs back, so the later of its time and ours counts.
func (l *Loop) nextTick() (due bool, wait time.Duration) {
	deadline, ok := l.cfg.State.NextDeadline()
	if !ok {
		return false, time.Hour
	}
	left := time.Duration(deadline - max(l.cfg.Now().UnixNano(), l.cfg.State.Now()))
	if left <= 0 {
		return true, 0
	}
	return false, max(min(left, time.Hour), shortestWait)
}

// errNoEffect means that a round was committed and changed nothing.
var errNoEffect = errors.New("the round had no effect on the state")

// errPlanOutdated means that only a round's reports were committed, because they have put tasks before those of its plan.
var errPlanOutdated = errors.New("early tasks have come back")

// propose commits the reports that wait, then a tick if one is due, then a plan, then early tasks.
func (l *Loop) propose(ctx context.Context, round *planner, tick bool, early *earlyPlanner) error {
	plan := round.plan
	var commands [][]byte
	if tick {
		command, err := fsm.NewCommand(fsm.CmdTick, fsm.RequestID{}, "", nil)
		if err != nil {
			return fmt.Errorf("encode a tick: %w", err)
		}
		commands = append(commands, command)
	}
	release, err := l.takeTurn(ctx)
	if err != nil {
		return err
	}
	defer release()
	postponed := false
	for _, pick := range []func([]fsm.Assignment) fsm.PostponeTasks{l.Postpone, l.forAbsentWorkers} {
		if pick == nil || len(plan) == 0 {
			continue
		}
		if p := pick(round.everyMember()); len(p.Tasks) > 0 { // only now: the wait for the turn may have been for a restore
			command, err := fsm.NewCommand(fsm.CmdPostponeTasks, fsm.RequestID{}, "", p)
			if err != nil {
				return fmt.Errorf("encode %d postponements: %w", len(p.Tasks), err)
			}
			commands, postponed = append(commands, command), true // their assignments are then passed over
		}
	}
	starts, err := encodePlan(round)
	if err != nil {
		return fmt.Errorf("encode %d assignments: %w", len(plan), err)
	}
	commands = append(commands, starts...)
	planned := len(commands)
	reports := l.joining.take()
	if len(plan) > 0 && returnsEarlyTasks(reports) {
		early.observeAll(reports, round.now)
		_, err := l.commit(ctx, reports, nil)
		return cmp.Or(err, errPlanOutdated)
	}
	recalls := early.recall
	if ahead, some := early.plan(reports, round); some {
		command, err := fsm.NewCommand(fsm.CmdAssignEarly, fsm.RequestID{}, "", ahead)
		if err != nil {
			settled(reports, nil, errAlone)
			return fmt.Errorf("encode early tasks: %w", err)
		}
		commands = append(commands, command)
	}
	if len(reports)+len(commands) == 0 {
		return nil // they went alone
	}
	before, _ := l.cfg.State.NextDeadline()
	results, err := l.commit(ctx, reports, commands)
	if err != nil {
		return fmt.Errorf("propose %d assignments: %w", len(plan), err)
	}
	var started uint32
	for _, r := range results[planned-len(starts) : planned] {
		if r.Code != fsm.OK {
			return fmt.Errorf("the state refused %d assignments (code %d): %s", len(plan), r.Code, r.Detail)
		}
		started += r.Count
	}
	l.metrics.assigned.Add(float64(started))
	l.metrics.passedOver.Add(float64(len(plan)) - float64(started))
	if started > 0 || postponed || recalls {
		return nil
	}
	// A round without any effect must not be repeated at once: the plan and the
	// state disagree, or the batch was stamped just before the deadline. Reports
	// are in no second one.
	if after, ok := l.cfg.State.NextDeadline(); len(reports) > 0 || tick && (!ok || after != before) {
		return nil
	}
	return errNoEffect
}

// encodePlan puts the claims first, or an assigned batch could take a claimant in.
func encodePlan(p *planner) (commands [][]byte, _ error) {
	now, claims := p.split()
	assignments, gangs := p.splitGangs(now)
	if len(claims) > 0 {
		command, err := fsm.NewCommand(fsm.CmdPreempt, fsm.RequestID{}, "", fsm.Preempt{Claims: claims})
		if err != nil {
			return nil, err
		}
		commands = append(commands, command)
	}
	for _, gang := range gangs {
		command, err := fsm.NewCommand(fsm.CmdAssignGang, fsm.RequestID{}, "", gang)
		if err != nil {
			return nil, err
		}
		commands = append(commands, command)
	}
	if len(assignments) == 0 {
		return commands, nil
	}
	command, err := fsm.NewCommand(fsm.CmdAssign, fsm.RequestID{}, "", fsm.Assign{Assignments: assignments})
	return append(commands, command), err
}

// takeTurn is Hold. Reports do not wait for who holds the loop.
func (l *Loop) takeTurn(ctx context.Context) (release func(), err error) {
	select {
	case l.turn <- struct{}{}:
		return func() { <-l.turn }, nil
	default:
		l.joining.pause()
		return l.Hold(ctx)
	}
}

// commit proposes reports and then commands, and returns the commands' results.
func (l *Loop) commit(ctx context.Context, reports []*ends, commands [][]byte) ([]fsm.Result, error) {
	all := make([][]byte, 0, len(reports)+len(commands))
	for _, e := range reports {
		all = append(all, e.command)
	}
	all = append(all, commands...)
	results, err := l.cfg.Propose(ctx, all)
	if err == nil && len(results) != len(all) {
		err = fmt.Errorf("%d results for %d commands", len(results), len(all))
	}
	settled(reports, results, err)
	if err != nil {
		return nil, err
	}
	return results[len(reports):], nil
}

type metrics struct {
	planSeconds          prometheus.Histogram
	assigned, passedOver prometheus.Counter
	failures, examined   prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	m := metrics{
		planSeconds: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "holdfast_scheduler_plan_seconds",
			Help: "Time of one plan.", Buckets: prometheus.ExponentialBuckets(1e-5, 4, 8)}),
		assigned:   counter("holdfast_scheduler_assigned_total", "Attempts started."),
		passedOver: counter("holdfast_scheduler_passed_over_total", "Planned assignments that no longer fitted the state."),
		failures:   counter("holdfast_scheduler_failures_total", "Batches of assignments that were not committed."),
		examined:   counter("holdfast_scheduler_examined_total", "Pairs of a task and a node that plans have weighed."),
	}
	if reg != nil {
		reg.MustRegister(m.planSeconds, m.assigned, m.passedOver, m.failures, m.examined)
	}
	return m
}
