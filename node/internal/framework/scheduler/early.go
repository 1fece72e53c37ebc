package scheduler

import (
	"maps"
	"slices"
	"time"

	"holdfast/fsm"
)

// Early tasks keep their step's reservations on a worker without a plan deciding so. Hence a worker gets them
// only while nothing else waits that it could run. Otherwise each task is planned, and fair share counts each.
// Work that is new and finds no room has them recalled.

const (
	// A step is short while its attempts take shortTask on average, and none takes slowTask. Storing
	// outputs does not count, because the next early task runs meanwhile.
	shortTask = 100 * time.Millisecond
	slowTask  = 250 * time.Millisecond
	// earlyWork is about how long a worker needs for the early tasks that it gets.
	earlyWork = 500 * time.Millisecond
	// A step needs leastStreak short successes in a row, and streakPerTask of them for each early task
	// of a reservation. So one that keeps having its tasks returned gets few.
	leastStreak   = 8
	streakPerTask = 2
	// With more than maxViewedLines in a view, some may have been left out.
	maxViewedLines = firstClasses / 2
	// paceLife is how long a step is remembered without a report.
	paceLife = 10 * time.Second
)

// pace is what the leader has seen of a step's latest attempts, which were all quick successes.
type pace struct {
	streak int
	mean   time.Duration
	seenAt int64

	namespace string
}

func (p pace) perSlot() uint32 {
	if p.streak < leastStreak || p.mean > shortTask {
		return 0
	}
	return uint32(min(p.streak/streakPerTask, int(earlyWork/max(p.mean, time.Microsecond)), fsm.MaxEarlyTasks))
}

// lineKey identifies a line for as long as it is not empty.
type lineKey struct {
	shape *fsm.Shape
	owner string
}

// earlyPlanner belongs to one Loop.Run.
type earlyPlanner struct {
	state details
	paces map[fsm.StepRef]pace

	view     fsm.PlanView // the last
	waiting  map[lineKey]bool
	recall   bool // until the next plan
	prunedAt int64
}

func newEarlyPlanner(state details) *earlyPlanner {
	return &earlyPlanner{state: state, paces: map[fsm.StepRef]pace{}}
}

// look notes who waits in a round's view.
func (e *earlyPlanner) look(view fsm.PlanView, plan []fsm.Assignment) {
	e.view = view
	before := e.waiting
	e.waiting = nil
	if len(e.paces) == 0 && view.Early == 0 {
		return
	}
	e.waiting = map[lineKey]bool{}
	for _, class := range slices.Concat(view.Classes, view.OverQuota) {
		key := lineKey{class.Shape, class.Owner}
		e.waiting[key] = true
		if view.Early > 0 && !before[key] && !e.recall {
			e.recall = e.isKeptWaiting(class, plan)
		}
	}
}

// isKeptWaiting reports whether the first task of a new line gets no place, and is not itself of a short step.
func (e *earlyPlanner) isKeptWaiting(class fsm.ClassView, plan []fsm.Assignment) bool {
	if len(class.Tasks) == 0 || class.Shape.Held {
		return false
	}
	first := class.Tasks[0].ID
	if slices.ContainsFunc(plan, func(a fsm.Assignment) bool { return a.Task == first }) {
		return false
	}
	t, found := e.state.Task(first)
	return found && e.paces[t.Shape.Step].perSlot() == 0
}

// plan returns the command that follows some reports and a round's assignments, if there is one.
func (e *earlyPlanner) plan(reports []*ends, round *planner) (c fsm.AssignEarly, some bool) {
	var sites []fsm.EarlyShare
	add := func(node fsm.NodeID, step fsm.StepRef) {
		if site := (fsm.EarlyShare{Node: node, Step: step}); !slices.Contains(sites, site) {
			sites = append(sites, site)
		}
	}
	for _, site := range e.observeAll(reports, round.now) {
		add(site.Node, site.Step)
	}
	if e.recall {
		e.recall = false
		clear(e.paces)
		return fsm.AssignEarly{Recall: true}, true
	}
	if len(e.paces) > 0 {
		for _, a := range round.plan {
			if t, found := e.state.Task(a.Task); found && e.paces[t.Shape.Step].perSlot() > 0 {
				add(a.Node, t.Shape.Step)
			}
		}
	}
	for _, site := range sites {
		site.PerSlot = e.paces[site.Step].perSlot()
		if site.PerSlot > 0 && !e.isContested(site) {
			c.Shares = append(c.Shares, site)
		}
	}
	return c, len(c.Shares) > 0
}

// isContested reports whether a line besides the step's own could use its worker or its quota.
func (e *earlyPlanner) isContested(site fsm.EarlyShare) bool {
	at := slices.IndexFunc(e.view.Workers, func(w fsm.WorkerView) bool { return w.ID == site.Node })
	if at < 0 || len(e.view.Claims) > 0 || len(e.view.Classes)+len(e.view.OverQuota) > maxViewedLines {
		return true
	}
	lines := 0
	for _, class := range e.view.Classes {
		if !class.Shape.Held && e.view.Workers[at].CouldRun(class.Shape) {
			lines++
		}
	}
	for _, class := range e.view.OverQuota {
		if !class.Shape.Held && class.Shape.Namespace == e.paces[site.Step].namespace {
			lines++
		}
	}
	return lines > 1
}

// observeAll returns where early tasks have taken over reservations.
func (e *earlyPlanner) observeAll(reports []*ends, now int64) (sites []fsm.EarlyShare) {
	for _, ended := range reports {
		for i := range ended.report.Reports {
			r := &ended.report.Reports[i]
			step := e.observe(r, now)
			if r.Next != 0 {
				sites = append(sites, fsm.EarlyShare{Node: ended.report.Node, Step: step})
			}
		}
	}
	e.prune(now)
	return sites
}

func returnsEarlyTasks(reports []*ends) bool {
	isReturn := func(r fsm.AttemptReport) bool { return r.Ticket != 0 }
	return slices.ContainsFunc(reports, func(e *ends) bool { return slices.ContainsFunc(e.report.Reports, isReturn) })
}

// observe adds a report to the pace of its step, and returns that step.
func (e *earlyPlanner) observe(r *fsm.AttemptReport, now int64) fsm.StepRef {
	t, found := e.state.Task(r.Task)
	if !found || t.Shape.Step.Job == 0 {
		return fsm.StepRef{}
	}
	step, took := t.Shape.Step, r.Result.WallTime-r.Result.StoreTime
	if !r.Result.Success() || took > slowTask || t.Shape.BatchSize > 0 || t.Shape.Unbatched {
		delete(e.paces, step)
		return step
	}
	p := e.paces[step]
	p.streak++
	p.mean += (took - p.mean) / time.Duration(min(p.streak, 32))
	p.seenAt, p.namespace = now, t.Shape.Namespace
	e.paces[step] = p
	return step
}

func (e *earlyPlanner) prune(now int64) {
	if time.Duration(now-e.prunedAt).Abs() < paceLife {
		return
	}
	e.prunedAt = now
	maps.DeleteFunc(e.paces, func(_ fsm.StepRef, p pace) bool { return time.Duration(now-p.seenAt).Abs() > paceLife })
}
