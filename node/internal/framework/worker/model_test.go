package worker_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"holdfast/chaos/suite"
	"holdfast/fsm"
)

var modelSeeds = flag.Uint64("seeds", 8, "how many seeds TestModelOfAttempts plays")

// controlLevel is the last feature level without recalls and a history of nodes.
const controlLevel = 9

// guards P2, P3. A seed fixes the nodes and the events, but not the order of goroutines.
func TestModelOfAttempts(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	for seed := range *modelSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			for v, example := range playSeed(t, fsm.FeatureLevel, seed) {
				t.Errorf("%s: %s", v, example)
			}
		})
	}
}

func TestModelOfAttemptsFailsWithoutRecallsAndHistory(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	missing := []violation{startedTwice, neverRan}
	for seed := uint64(0); seed < 30 && len(missing) > 0; seed++ {
		found := playSeed(t, controlLevel, seed)
		missing = slices.DeleteFunc(missing, func(v violation) bool { return found[v] != "" })
	}
	if len(missing) > 0 {
		t.Errorf("no seed has found: %q", missing)
	}
}

// oneCapable returns nodes that lack something, and a last one that does not.
func oneCapable(others int, lack string) []machine {
	return append(slices.Repeat([]machine{{4, []string{lack}}}, others), machine{cpus: 4})
}

func TestAttemptScenarios(t *testing.T) {
	brief := program{cpuMillis: 1000, runs: 20 * time.Millisecond}
	slow := program{cpuMillis: 1000, runs: time.Second}
	largeInput := func(w *world) {
		w.submitTask(program{cpuMillis: 1000, needs: "disk"})
		w.expect(time.Minute, w.pendingWork)
	}
	hangingMount := func(w *world) {
		w.createWorkspace(program{cpuMillis: 1000, needs: "mount"})
		w.expect(time.Minute, w.pendingWork)
	}
	for _, c := range []struct {
		name     string
		machines []machine
		control  violation // at controlLevel, if any
		play     func(*world)
	}{
		{"hold and release of batches", []machine{{cpus: 2}}, startedTwice, func(w *world) {
			id := w.submitArray(brief, 400, 50)
			time.Sleep(400 * time.Millisecond)
			w.update(fsm.UpdateJob{ID: id, Held: new(true)})
			time.Sleep(2 * orderDelay)
			w.update(fsm.UpdateJob{ID: id, Held: new(false)})
			w.expect(time.Minute, w.pendingWork)
		}},
		{"hold while the worker is cut off", []machine{{cpus: 1}, {cpus: 2}}, startedTwice, func(w *world) {
			id := w.submitArray(slow, 60, 20)
			time.Sleep(500 * time.Millisecond)
			w.Cut(1)
			w.update(fsm.UpdateJob{ID: id, Held: new(true)})
			time.Sleep(time.Second)
			w.Heal(1)
			w.Lead(1)
			w.Depose(0)
			time.Sleep(2 * orderDelay)
			w.update(fsm.UpdateJob{ID: id, Held: new(false)})
			w.expect(time.Minute, w.pendingWork)
		}},
		{"new limits for batches", []machine{{cpus: 2}}, ignoredOrder, func(w *world) {
			id := w.submitArray(slow, 40, 20)
			time.Sleep(time.Second)
			w.update(fsm.UpdateJob{ID: id, Limits: fsm.TaskLimits{MemoryBytes: 128 << 20}})
			w.expect(time.Minute, w.pendingWork)
		}},
		{"cordon of batches", []machine{{cpus: 2}, {cpus: 2}}, falseLoss, func(w *world) {
			w.submitArray(slow, 40, 10)
			time.Sleep(time.Second)
			w.Do(w.Leader(), fsm.CmdCloseNode, fsm.CloseNode{Node: w.Nodes[1].ID, Closed: true})
			w.expect(time.Minute, w.pendingWork)
		}},
		{"preemption of batches during an election", []machine{{cpus: 2}, {cpus: 2}}, neverRan, func(w *world) {
			job := w.submitArray(program{cpuMillis: 1000, runs: 20 * time.Second, preemptible: true}, 12, 3)
			time.Sleep(time.Second)
			id := w.submitTask(program{cpuMillis: 2000, runs: time.Second})
			w.Lead(1)
			w.Depose(0)
			w.expect(10*time.Second, func() string { return w.pendingTask(id) })
			w.expect(3*time.Minute, w.pendingWork)
			if got := w.job(job).Steps[0].Preemptions; w.level >= fsm.PreemptionLevel && (got.Count != 2 || got.LostMillis < 1000) {
				w.t.Errorf("the job counts %+v", got)
			}
		}},
		{"a batch preempts no more than max_parallel needs", []machine{{cpus: 4}}, "", func(w *world) {
			w.submitArray(program{cpuMillis: 1000, runs: time.Minute, preemptible: true}, 4, 0)
			time.Sleep(time.Second)
			w.Do(w.Leader(), fsm.CmdCloseNode, fsm.CloseNode{Node: w.Nodes[0].ID, Closed: true})
			w.update(fsm.UpdateJob{ID: w.submitArray(slow, 10, 10), MaxParallel: new(1)})
			w.Do(w.Leader(), fsm.CmdCloseNode, fsm.CloseNode{Node: w.Nodes[0].ID})
			w.expect(3*time.Minute, w.pendingWork)
			if got := w.state().Counts().Preemptions.Count; got != 1 {
				w.t.Errorf("%d preemptions", got)
			}
		}},
		{"two small disks", oneCapable(2, "disk"), neverRan, largeInput},
		{"more small disks than a history holds", oneCapable(20, "disk"), neverRan, largeInput},
		{"a workspace's mount hangs on one node", oneCapable(1, "mount"), "", hangingMount},
		{"a workspace's mount hangs on two nodes", oneCapable(2, "mount"), neverRan, hangingMount},
		{"smaller tasks keep the large disk busy", oneCapable(2, "disk"), "", func(w *world) {
			for i := range 3 {
				w.submitArray(program{cpuMillis: 1000, runs: time.Duration(50+7*i) * time.Second}, 4, 0)
			}
			time.Sleep(time.Second)
			id := w.submitTask(program{cpuMillis: 4000, needs: "disk"})
			for i := range 300 {
				w.submitTask(program{cpuMillis: 1000, runs: time.Duration(40+i*7%30) * time.Second})
			}
			w.expect(10*time.Minute, func() string { return w.pendingTask(id) })
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			for v, example := range runWorld(t, fsm.FeatureLevel, c.machines, c.play) {
				t.Errorf("%s: %s", v, example)
			}
			if c.control == "" {
				return
			}
			if found := runWorld(t, controlLevel, c.machines, c.play); found[c.control] == "" {
				t.Errorf("the negative control has found %q, want %q", found, c.control)
			}
		})
	}
}

// player makes random events in a world.
type player struct {
	*world
	random *rand.Rand
	repair func() // of the node that is away, if any
	away   int
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// playSeed mixes work and events, ends all that is temporary, and expects the work to succeed.
// Even seeds interrupt nothing, so that no loss can excuse a second start.
func playSeed(t *testing.T, level uint32, seed uint64) map[violation]string {
	random := rand.New(rand.NewPCG(seed, 0))
	machines := make([]machine, 3+random.IntN(3))
	for i := range machines {
		machines[i].cpus = oneOf[uint32](random, 2, 2, 4, 8)
	}
	for _, lack := range []string{"disk", "mount"} {
		capable := 1 + random.IntN(2)
		for _, i := range random.Perm(len(machines))[capable:] {
			machines[i].lacks = append(machines[i].lacks, lack)
		}
	}
	return runWorld(t, level, machines, func(w *world) {
		p := &player{world: w, random: random, away: -1}
		events := []func(){p.addArray, p.addSweep, p.addTask, p.addWorkspace, p.hold, p.hold, p.change, p.closeNode, p.setQuota, p.setOutage, p.elect}
		if level >= fsm.GangLevel {
			events = append(events, p.addGang)
		}
		if level >= fsm.EarlyLevel {
			events = append(events, p.addShortArray)
		}
		if seed%2 == 1 {
			w.locked(func() { w.interrupted = true })
			events = append(events, p.breakNode, p.breakNode)
		}
		for range 60 {
			if !slices.ContainsFunc(p.jobs, p.active) {
				p.addArray()
			}
			time.Sleep(oneOf(random, 0, 30*time.Millisecond, 200*time.Millisecond, time.Second, 4*time.Second))
			oneOf(random, events...)()
		}
		p.restore()
		w.expect(15*time.Minute, w.pendingWork)
		w.t.Logf("%d preemptions", w.state().Counts().Preemptions.Count)
	})
}

func (p *player) program(needs ...string) program {
	return program{
		cpuMillis:   oneOf[uint32](p.random, 500, 1000, 2000),
		runs:        oneOf(p.random, 20*time.Millisecond, 100*time.Millisecond, time.Second),
		needs:       oneOf(p.random, needs...),
		failsOnce:   p.random.IntN(4) == 0,
		resumes:     p.random.IntN(4) == 0,
		preemptible: p.random.IntN(4) == 0,
	}
}

func (p *player) addArray() {
	p.submitArray(p.program("", "", "registry", "disk"), 10+p.random.IntN(70), oneOf[uint32](p.random, 0, 5, 50, 50))
}

func (p *player) addShortArray() {
	short := program{cpuMillis: 1000, runs: 10 * time.Millisecond, slowEvery: oneOf(p.random, 0, 90), failsOnce: p.random.IntN(6) == 0}
	p.submitArray(short, 400, 0)
}

// addSweep fills the nodes for long enough that other work has to preempt it.
func (p *player) addSweep() {
	sweep := p.program("")
	sweep.preemptible, sweep.runs = true, 4*time.Second
	p.submitArray(sweep, 20, oneOf[uint32](p.random, 0, 3))
}

func (p *player) addTask() { p.submitTask(p.program("", "registry", "disk", "mount")) }

func (p *player) addWorkspace() { p.createWorkspace(p.program("", "registry", "mount")) }

func (p *player) active(id fsm.JobID) bool { return !p.job(id).State.Terminal() && !p.orders[id].held }

func (p *player) recentJob() fsm.JobID { return oneOf(p.random, p.jobs[max(0, len(p.jobs)-2):]...) }

func (p *player) hold() {
	id := p.recentJob()
	p.update(fsm.UpdateJob{ID: id, Held: new(!p.orders[id].held)})
}

func (p *player) change() {
	c := oneOf(p.random,
		fsm.UpdateJob{Limits: fsm.TaskLimits{MemoryBytes: oneOf[uint64](p.random, 32<<20, 1<<30)}},
		fsm.UpdateJob{MaxParallel: new(p.random.IntN(3))},
		fsm.UpdateJob{Priority: new(uint8(p.random.IntN(3))), RunTimeout: time.Hour})
	c.ID = p.recentJob()
	p.update(c)
}

func (p *player) closeNode() {
	c := fsm.CloseNode{Node: oneOf(p.random, p.Nodes...).ID, Drain: oneOf(p.random, false, true), Closed: oneOf(p.random, false, true)}
	c.Checkpoint = c.Drain && c.Closed && p.interrupted
	p.Do(p.Leader(), fsm.CmdCloseNode, c)
}

func (p *player) setQuota() {
	quota := fsm.Quota{CPUMillis: oneOf[int64](p.random, 0, 3000, 6000)}
	quota.Borrow = p.random.IntN(2) == 0 && p.level >= fsm.PreemptionLevel
	p.Do(p.Leader(), fsm.CmdPutNamespace, fsm.PutNamespace{Name: fsm.DefaultNamespace, Update: true, Quota: quota})
}

func (p *player) setOutage() {
	p.locked(func() { p.outage = oneOf(p.random, "", "", "registry", "mount") })
}

func (p *player) elect() {
	old, next := slices.Index(p.Nodes, p.Leader()), p.random.IntN(len(p.Nodes))
	if next != old && next != p.away {
		p.Lead(next)
		p.Depose(old)
	}
}

// breakNode cuts off or crashes a follower, or brings back the one that is away.
func (p *player) breakNode() {
	i := p.random.IntN(len(p.Nodes))
	switch {
	case p.away >= 0:
		p.repair()
		p.away = -1
	case p.Nodes[i] == p.Leader():
	case p.random.IntN(3) == 0:
		p.Crash(i)
		p.away, p.repair = i, func() { p.Start(i) }
	default:
		p.Cut(i)
		p.away, p.repair = i, func() { p.Heal(i) }
	}
}

// restore leaves the quota, the jobs' limits and what the machines lack.
func (p *player) restore() {
	if p.away >= 0 {
		p.repair()
	}
	p.locked(func() { p.outage = "" })
	for _, n := range p.Nodes {
		p.Do(p.Leader(), fsm.CmdCloseNode, fsm.CloseNode{Node: n.ID})
		p.Do(p.Leader(), fsm.CmdCloseNode, fsm.CloseNode{Node: n.ID, Drain: true})
	}
	for _, id := range p.jobs {
		p.update(fsm.UpdateJob{ID: id, Held: new(false)})
	}
}
