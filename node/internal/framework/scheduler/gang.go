package scheduler

import (
	"fmt"
	"slices"

	"holdfast/fsm"
)

// A gang gets a worker for each of its members, or none. It also reserves all its workers or none,
// and each plan makes the reservations anew in the order of the turns. So the first of two gangs
// never waits for the second.
//
// A gang has no fsm.Claim. While its victims stop or workspaces leave for it, it stays in line and
// keeps its turn, and each plan counts it as if it had started.

// maxPlanGangs keeps a plan within one entry of the log.
const maxPlanGangs = 32

// tryGang is try for a class of gangs whose quota allows another.
func (p *planner) tryGang(class *pending) {
	members := p.chooseMembers(class)
	if members == nil && len(p.avoidedBy(class.tasks[0].ID)) > 0 {
		p.avoidsNothing = class.tasks[0].ID // few clusters could spare a node for it
		members = p.chooseMembers(class)
		p.avoidsNothing = 0
	}
	if members == nil {
		p.setAside(class, len(class.tasks))
		return
	}
	for _, chosen := range members {
		if yields := p.yields(class, chosen.at); yields {
			return
		}
	}
	p.assignGang(class, members)
}

// chooseMembers returns a choice for each member of a class's next gang, or nil. It leaves the workers as they were.
func (p *planner) chooseMembers(class *pending) (members []choice) {
	shared := p.groupOf(class)
	size := class.shape.Gang.Members()
	if !p.mayFit(class) || !p.mayHoldGang(class.shape, shared.open) {
		return nil
	}
	openAll := func() { class.group = &group{shape: shared.shape, open: slices.Clone(shared.open)} }
	openAll()
	apart := class.shape.OnePerNode() || class.shape.Placement == fsm.Spread
	for len(members) < size {
		chosen, waiting := p.choose(class)
		mustShare := waiting > 0 && len(class.group.open) < len(shared.open) && !class.shape.OnePerNode()
		if mustShare {
			chosen, waiting = p.chooseAvoided(class)
		}
		if mustShare && waiting > 0 {
			openAll() // each worker that has room has got one more member
			continue
		}
		if waiting > 0 {
			break
		}
		p.workers[chosen.at].take(class.shape, chosen.cpuLimit, 1)
		members = append(members, chosen)
		if apart {
			class.group.open = slices.DeleteFunc(class.group.open, func(at int) bool { return at == chosen.at })
		}
	}
	class.group = shared
	p.countMembers(class.shape, members, -1)
	if len(members) < size {
		return nil
	}
	return members
}

// chooseAvoided is choose for a member that would otherwise share a worker. After a failure of the gang's
// command it also takes an avoided one, because a few attempts would leave no other. If a node was at fault,
// sharing may be the only way to run. It never takes a broken unit.
func (p *planner) chooseAvoided(class *pending) (chosen choice, waiting int) {
	task := class.tasks[0].ID
	if len(p.avoidedBy(task)) == 0 {
		return choice{at: -1}, 1
	}
	t, found := p.past.state.Task(task)
	commandFailed := found && t.Result != nil && t.Result.EndedByItself() && t.Result.Reason != fsm.EndStartFailed
	if !commandFailed {
		return choice{at: -1}, 1
	}
	p.avoidsNothing = task
	chosen, waiting = p.choose(class)
	p.avoidsNothing = 0
	if waiting == 0 && slices.Contains(p.lackGoodUnits(task), p.workers[chosen.at].ID) {
		return choice{at: -1}, 1
	}
	return chosen, waiting
}

// mayHoldGang returns false if a gang would not fit on some workers even without their workspaces.
func (p *planner) mayHoldGang(shape *fsm.Shape, among []int) bool {
	p.examined += len(among)
	missing := shape.Gang.Members()
	for _, at := range among {
		w := &p.workers[at]
		missing -= freeing(w.WorkerView, w.occupants.yielding).Holds(shape, missing)
		if missing == 0 {
			return true
		}
	}
	if p.hasWorkspaces {
		p.validFor = min(p.validFor, memoryRecheck)
	}
	return false
}

func (p *planner) countMembers(shape *fsm.Shape, members []choice, sign int64) {
	for _, chosen := range members {
		p.workers[chosen.at].take(shape, chosen.cpuLimit, sign)
	}
}

// assignGang plans the next gang of the class whose turn it is, or what must happen before it can start.
func (p *planner) assignGang(class *pending, members []choice) {
	task := class.tasks[0]
	victims, waits, ok := p.takeWorkers(class, members)
	if !ok {
		p.validFor = min(p.validFor, reserveRecheck)
		p.setAside(class, 1)
		return
	}
	var nodes []fsm.NodeID
	for _, chosen := range members {
		w := &p.workers[chosen.at]
		nodes = append(nodes, w.ID)
		p.notePlaced(class, chosen)
		p.chargeUser(class, w)
		if len(chosen.displaces) > 0 {
			p.clearFor(task.ID, w, chosen.displaces)
		}
	}
	first := fsm.Assignment{Task: task.ID, Attempt: task.NextAttempt, Node: nodes[0]}
	if waits {
		p.keepTurn(class, nodes)
		if len(victims) > 0 {
			p.victimsOf[task.ID] = victims
			p.plan = append(p.plan, first)
		}
		p.advance(class, 1)
		return
	}
	if p.gangs == nil {
		p.gangs = map[fsm.TaskID][]fsm.NodeID{}
	}
	p.gangs[task.ID] = nodes
	p.plan = append(p.plan, first)
	p.noteServed(class)
}

// takeWorkers counts a gang on its workers, unless it lacks the victims that this needs.
func (p *planner) takeWorkers(class *pending, members []choice) (victims []fsm.TaskID, waits, ok bool) {
	for i, chosen := range members {
		forSpace, forQuota := p.needsClaim(class, chosen.at)
		ok = true
		if forSpace || forQuota || len(chosen.displaces) > 0 {
			waits = true
			ok = p.barredTasks(class) == 0
		}
		if ok && (forSpace || forQuota) {
			var more []fsm.TaskID
			more, ok = p.chooseVictims(class, chosen.at)
			victims = append(victims, more...)
		}
		if !ok {
			p.countMembers(class.shape, members[:i], -1)
			return nil, false, false
		}
		p.countMembers(class.shape, members[i:i+1], 1)
	}
	return victims, waits, true
}

// keepTurn is for a gang that waits until its workers are free.
func (p *planner) keepTurn(class *pending, nodes []fsm.NodeID) {
	p.validFor = min(p.validFor, reserveRecheck)
	p.grantClaim(&waiter{turn: class.turn()}, claim{nodes: nodes})
	for _, node := range nodes {
		p.gangWaits = append(p.gangWaits, Reservation{Task: class.tasks[0].ID, Node: node})
	}
}

// reserveForGang reserves a worker for each member, if all can expect to fit.
func (p *planner) reserveForGang(w *waiter) (reserved bool) {
	workers := p.closestForGang(w)
	if workers != nil {
		p.reserveOn(w, workers...)
	}
	w.done = true
	return workers != nil
}

// closestForGang is closest for all members of a gang. It returns a worker for each, or nil. Where
// the unreserved workers do not suffice, the gang queues behind the tasks that have reserved others.
func (p *planner) closestForGang(w *waiter) (workers []int) {
	type place struct {
		at   int
		cost [3]float64
	}
	var places []place
	size, avoided, wanted := w.shape.Gang.Members(), p.avoidedBy(w.task), w.shape.Reservation()
	for at := range p.workers {
		p.checks++
		if !p.willFit(w, at) {
			continue
		}
		on := &p.workers[at]
		later, _ := p.attemptsOn(on, w.viewpoint).before(p.cutoff(w), p.now)
		missing := fsm.Resources{}.Plus(on.Available(w.shape), -1)
		for range max(1, later.Holds(w.shape, size)) {
			missing = missing.Plus(wanted, 1)
			places = append(places, place{at, [3]float64{oneIf(on.reserved), oneIf(avoided[on.ID]), max(0, largestPart(missing, wanted))}})
		}
	}
	if len(places) < size {
		return nil
	}
	slices.SortStableFunc(places, func(a, b place) int { return slices.Compare(a.cost[:], b.cost[:]) })
	for _, chosen := range places[:size] {
		workers = append(workers, chosen.at)
	}
	return workers
}

// splitGangs takes the gangs out of the tasks that start now.
func (p *planner) splitGangs(now []fsm.Assignment) (single []fsm.Assignment, gangs []fsm.AssignGang) {
	if len(p.gangs) == 0 {
		return now, nil
	}
	for _, a := range now {
		if nodes, isGang := p.gangs[a.Task]; isGang {
			gangs = append(gangs, fsm.AssignGang{Task: a.Task, Attempt: a.Attempt, Nodes: nodes})
		} else {
			single = append(single, a)
		}
	}
	return single, gangs
}

// everyMember returns the plan with an assignment for each further member of its gangs.
func (p *planner) everyMember() []fsm.Assignment {
	all := slices.Clip(p.plan)
	for _, a := range p.plan {
		nodes := p.gangs[a.Task]
		for _, node := range nodes[min(1, len(nodes)):] {
			all = append(all, fsm.Assignment{Task: a.Task, Attempt: a.Attempt, Node: node})
		}
	}
	return all
}

// explainGang says why a gang waits of which some members would fit.
func explainGang(view fsm.PlanView, shape *fsm.Shape, fit int) string {
	size, each := shape.Gang.Members(), ""
	if shape.OnePerNode() {
		each = ", each on its own node"
	}
	if most := membersWhenIdle(view, shape); most < size {
		return fmt.Sprintf("even idle, the nodes would fit only %d of its %d members%s", most, size, each)
	}
	return fmt.Sprintf("%d of its %d members fit now%s, and all must start together", fit, size, each)
}
