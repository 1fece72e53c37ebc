package manager

import (
	"cmp"
	"math"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/lib/display"
)

// These bound a timeline, however many tasks it has.
const (
	timelineIntervals = 120
	timelineNodes     = 32
	timelineSteps     = 64
)

// timeline counts tasks by node, phase and interval. Times are Unix nanoseconds.
type timeline struct {
	from, to int64
	waiting  []float64
	nodes    map[fsm.NodeID]*client.NodeTimeline // "" has those beyond timelineNodes
	steps    []client.StepTimeline
}

func newTimeline(from, to int64) *timeline {
	return &timeline{from: from, to: max(to, from+1), waiting: make([]float64, timelineIntervals), nodes: map[fsm.NodeID]*client.NodeTimeline{}}
}

// phases are the times of an attempt. Before it starts, all are the end of its wait.
type phases struct{ began, commandBegan, commandEnded, end int64 }

func (p phases) length() int64 { return p.end - p.began }

// phasesOf is for a task's latest attempt, unless the task has returned to the queue after it.
func phasesOf(v *fsm.TaskView, now int64) (p phases, started bool) {
	end := cmp.Or(v.FinishedAt, now)
	isPast := len(v.Past) > 0 && v.Past[len(v.Past)-1].Attempt == v.Attempt
	if v.StartedAt == 0 || v.State == fsm.Queued || v.Follows != 0 || isPast {
		return phases{end, end, end, end}, false
	}
	var outcome fsm.PastOutcome
	if r := v.Result; r != nil && v.State.Terminal() && r.Reason == v.EndReason {
		outcome = r.Outcome()
	}
	return phasesBetween(v.StartedAt, end, outcome), true
}

func phasesBetween(start, end int64, r fsm.PastOutcome) phases {
	p := phases{start, start, end, end}
	if r.WallTime > 0 {
		p.began = max(p.began, end-int64(r.WallTime)) // in a batch, it has awaited its turn
		p.commandBegan = min(p.began+int64(r.SetupTime), end)
		p.commandEnded = max(end-int64(r.StoreTime), p.commandBegan)
	}
	return p
}

// add takes the tasks step by step.
func (l *timeline) add(step string, v *fsm.TaskView) {
	waitsFrom := v.SubmittedAt
	var counted []*client.NodeTimeline
	draw := func(id fsm.NodeID, p phases) {
		l.cover(l.waiting, waitsFrom, p.began)
		waitsFrom = p.end
		if lane := l.step(step); lane != nil {
			if len(counted) == 0 {
				lane.Tasks++
			}
			l.coverPhases(lane.Transferring, lane.Running, p)
		}
		node := l.node(id)
		if !slices.Contains(counted, node) {
			counted = append(counted, node)
			node.Tasks++
		}
		l.coverPhases(node.Transferring, node.Running, p)
	}
	for _, past := range v.Past {
		draw(past.Node, phasesBetween(past.StartedAt, past.EndedAt, past.Result))
	}
	if p, started := phasesOf(v, l.to); started {
		draw(v.Node, p)
	} else {
		l.cover(l.waiting, waitsFrom, p.began)
	}
}

func (l *timeline) coverPhases(transferring, running []float64, p phases) {
	l.cover(transferring, p.began, p.commandBegan)
	l.cover(running, p.commandBegan, p.commandEnded)
	l.cover(transferring, p.commandEnded, p.end)
}

// step returns nil beyond timelineSteps.
func (l *timeline) step(name string) *client.StepTimeline {
	if len(l.steps) == 0 || l.steps[len(l.steps)-1].Name != name {
		if len(l.steps) == timelineSteps {
			return nil
		}
		l.steps = append(l.steps, client.StepTimeline{Name: name, Transferring: make([]float64, timelineIntervals), Running: make([]float64, timelineIntervals)})
	}
	return &l.steps[len(l.steps)-1]
}

func (l *timeline) node(id fsm.NodeID) *client.NodeTimeline {
	if l.nodes[id] == nil && len(l.nodes) >= timelineNodes {
		id = ""
	}
	if l.nodes[id] == nil {
		l.nodes[id] = &client.NodeTimeline{Node: string(id), Transferring: make([]float64, timelineIntervals), Running: make([]float64, timelineIntervals)}
	}
	return l.nodes[id]
}

// cover adds to each interval the part of it that lies between two times.
func (l *timeline) cover(intervals []float64, from, to int64) {
	scale := timelineIntervals / float64(l.to-l.from)
	left, right := max(float64(from-l.from)*scale, 0), min(float64(to-l.from)*scale, timelineIntervals)
	for i := int(left); left < right; i++ {
		next := min(float64(i+1), right)
		intervals[i] += next - left
		left = next
	}
}

func (l *timeline) show() *client.JobTimeline {
	out := &client.JobTimeline{From: display.Time(l.from), To: display.Time(l.to), Waiting: l.waiting, Nodes: []client.NodeTimeline{}, Steps: l.steps}
	shorten(l.waiting)
	for _, step := range l.steps {
		shorten(step.Transferring)
		shorten(step.Running)
	}
	for _, node := range l.nodes {
		shorten(node.Transferring)
		shorten(node.Running)
		out.Nodes = append(out.Nodes, *node)
	}
	slices.SortFunc(out.Nodes, func(a, b client.NodeTimeline) int { return cmp.Compare(b.Node, a.Node) }) // "" comes last
	return out
}

// shorten rounds up to three decimals, so that a brief task stays visible.
func shorten(values []float64) {
	for i, v := range values {
		values[i] = math.Ceil(math.Round(v*1e9)/1e6) / 1e3
	}
}
