package fsm

import (
	"cmp"
	"time"
)

// This file describes the queue to people. Its work is bounded, however many tasks wait.

const (
	// maxCountedAhead bounds the tasks and classes that PlaceInQueue visits.
	maxCountedAhead = 10_000
	// maxAgedClasses is how many of a user's classes are searched for the longest wait.
	maxAgedClasses = 256
)

// QueuePlace says where a ready task stands.
type QueuePlace struct {
	Ahead   int  // its owner's earlier tasks, and everyone's that rank higher
	AtLeast bool // there were too many to count
	Rivals  int  // other users whose tasks rank the same, and take turns with its owner's
}

// PlaceInQueue is not ok unless the task is ready. It ignores that tasks may need different nodes.
func (s *State) PlaceInQueue(id TaskID) (place QueuePlace, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	m := s.m
	t := m.tasks.get(id)
	if t == nil || !t.ready {
		return place, false
	}
	count := placeCount{m: m, t: t, budget: maxCountedAhead}
	own, _ := m.findBacklog(userKey{t.shape.Namespace, t.owner.name})
	count.addOwn(&m.backlogs[own])
	count.budget = maxCountedAhead
	for i := range m.backlogs {
		if i != own {
			count.addOther(&m.backlogs[i])
		}
	}
	return count.QueuePlace, true
}

type placeCount struct {
	QueuePlace
	m      *machine
	t      *task
	budget int
}

// visit uses up some of the budget, and reports whether the count may go on.
func (p *placeCount) visit() bool {
	p.budget--
	p.AtLeast = p.AtLeast || p.budget < 0
	return p.budget >= 0
}

func (p *placeCount) addOwn(b *backlog) {
	b.classes.Ascend(func(c *backlogClass) bool {
		switch {
		case CompareOwn(&c.shape, c.head, &p.t.shape.Shape, p.t.id) >= 0:
			return false
		case c.shape.Held:
		case c.shape.OwnRank() > p.t.shape.OwnRank():
			p.Ahead += c.fresh.n + c.back.Len()
		default:
			p.addEarlier(c)
		}
		return p.visit()
	})
}

func (p *placeCount) addEarlier(c *backlogClass) {
	add := func(other *task) (more bool) {
		if other == nil || other.id >= p.t.id {
			return false
		}
		p.Ahead++
		return p.visit()
	}
	c.back.Ascend(func(other *taskBack) bool { return add((*task)(other)) })
	for other := c.fresh.head; add(other); {
		other = other.next
	}
}

// addOther leaves out the tasks that another namespace's quota holds back.
func (p *placeCount) addOther(b *backlog) {
	home, _ := FindNamespace(p.m, NamespaceName(p.t.shape.Namespace))
	theirs, _ := FindNamespace(p.m, NamespaceName(b.namespace))
	usage := p.m.usageOf(theirs.Name)
	isRival := false
	b.classes.Ascend(func(c *backlogClass) bool {
		lacksQuota := theirs.Name != home.Name && theirs.Quota.OwnHeadroom(usage, &c.shape) == 0
		switch order := cmp.Compare(theirs.Quota.PublicRank(&c.shape), home.Quota.PublicRank(&p.t.shape.Shape)); {
		case order < 0:
			return false
		case c.shape.Held, lacksQuota:
		case order > 0:
			p.Ahead += c.fresh.n + c.back.Len()
		default:
			isRival = true
			return false
		}
		return p.visit()
	})
	if isRival {
		p.Rivals++
	}
}

// Waiters are some tasks of one user that could start, given the capacity and the quota.
type Waiters struct {
	Account
	Queued    int
	Uncreated int   // tasks that a job creates as the queue drains
	Since     int64 // when the longest wait began, in Unix ns, or 0
}

// Waiters may list a user several times.
func (s *State) Waiters() (list []Waiters) {
	s.mu.RLock()
	for i := range s.m.backlogs {
		b := &s.m.backlogs[i]
		list = append(list, Waiters{Account: Account{NamespaceName(b.namespace), b.owner}, Queued: b.ready, Since: s.m.longestWait(b)})
	}
	for _, c := range s.m.viewClaims() {
		list = append(list, Waiters{Account: Account{NamespaceName(c.Shape.Namespace), c.Owner}, Queued: 1})
	}
	for _, n := range s.m.nodeOrder {
		for t := n.early.head; t != nil; t = t.next {
			list = append(list, Waiters{Account: Account{NamespaceName(t.shape.Namespace), t.owner.name}, Queued: 1})
		}
	}
	s.mu.RUnlock()
	for a := range activeJobs.Scan(s, "", "") {
		j, _ := Jobs.Get(s, a.ID.Key())
		if _, held := j.Hold(s); held {
			continue
		}
		w := Waiters{Account: Account{a.Namespace, j.Owner}}
		for i, step := range j.Steps {
			plan := &j.Plan.Steps[i]
			if step.State.Terminal() || len(step.Waits) > 0 && step.Active == 0 || plan.byElement() || plan.Serves {
				continue
			}
			if step.Active > 0 || !plan.Template().Shape.Held { // the queue may have no place for its first task
				w.Uncreated += plan.Size() - step.Active - step.Succeeded - step.Failed - step.Cancelled
			}
		}
		if w.Uncreated > 0 {
			list = append(list, w)
		}
	}
	return list
}

func (m *machine) longestWait(b *backlog) (since int64) {
	for _, c := range b.classes.Items[:min(b.classes.Len(), maxAgedClasses)] {
		for _, t := range []*task{m.tasks.get(c.head), c.fresh.head} {
			if t != nil && !c.shape.Held && (since == 0 || t.waitingSince() < since) {
				since = t.waitingSince()
			}
		}
	}
	return since
}

// QueueGroup is some queued tasks that wait for the same thing, as far as the state can tell.
type QueueGroup struct {
	First *TaskView
	Count int
}

// QueueGroups returns at most so many groups. It leaves out the tasks that wait only for a
// stopping attempt and have no queue timeout.
func (s *State) QueueGroups(limit int) (groups []QueueGroup) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for i := range s.m.backlogs {
		for _, c := range s.m.backlogs[i].classes.Items {
			if len(groups) < limit {
				groups = append(groups, QueueGroup{s.m.tasks.get(c.head).view(), c.fresh.n + c.back.Len()})
			}
		}
	}
	type likeness struct {
		shape     *Shape
		ended     EndReason
		waitCode  string
		workspace TaskID
	}
	positions := map[likeness]int{}
	for _, timer := range s.m.timers.Items {
		t := timer.t
		if t.state != Queued || t.ready {
			continue
		}
		key := likeness{shape: &t.shape.Shape}
		if t.result != nil {
			key.ended, key.waitCode = t.result.Reason, t.result.WaitCode
		}
		if t.shape.BurstCPUMillis != 0 {
			key.workspace = t.id
		}
		if at, known := positions[key]; known {
			groups[at].Count++
		} else if len(groups) < limit {
			positions[key] = len(groups)
			groups = append(groups, QueueGroup{s.m.viewWithClaim(t), 1})
		}
	}
	return groups
}

// StartLatencies returns how long tasks waited for their only attempt. It looks at
// the newest limit tasks that finished after cursor, and returns the next cursor.
func (s *State) StartLatencies(cursor uint64, limit int) (waits []time.Duration, next uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for t := s.m.finished.tail; t != nil && t.finishSeq > cursor && limit > 0; t, limit = t.prev, limit-1 {
		if t.attempt == 1 {
			waits = append(waits, time.Duration(t.startedAt-t.submittedAt))
		}
	}
	return waits, s.m.finishSeq
}
