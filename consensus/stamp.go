package consensus

import (
	"sync"
	"time"
)

// stamps keeps the time of the state: what batches are stamped with. It is the
// leader's clock, but never before that of an earlier batch. Just after an
// election it may be before a batch of an earlier leader's that is not applied
// here yet; the state takes the later of the two (see StateMachine).
//
// The obvious rule, the later of the clock and the latest stamp, breaks twice
// when a clock is set. After a leader whose clock was an hour ahead the state's
// time would stand still for that hour, and every timer in the state with it. So
// while the clock is behind, the time goes on from the latest stamp, a tenth
// slower than time passes, until the two meet. And a leader whose clock is set
// forward by an hour would end every task that may wait or run for less. So a
// node that has seen the state's time go on as time passes, by a clock that
// nobody sets, lets it go on at most a tenth faster.
//
// A node that has just started cannot know how long its cluster was down, so the
// time must jump, or it would lag for days after a night's outage. It jumps only to
// where a majority of the voters' clocks agree (see clockPoll), and such a majority also
// overrules the leader's clock afterwards. Without one it goes on as time passes.
//
// Stamps are ahead of the clocks by as much as the state's time was ever set back.
type stamps struct {
	mu   sync.Mutex
	now  reading   // guarded by mu
	poll clockPoll // guarded by mu; the latest

	setBack time.Duration // guarded by mu; see Config.LastStamp
	met     bool          // guarded by mu; a stamp has been in step with this node's clock or the voters'
}

func (s *stamps) record(result clockPoll) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.poll = result
}

// reading is a stamp and what is known of it.
type reading struct {
	last   int64     // the latest stamp
	at     time.Time // when it was that, by the clock that nobody sets
	steady bool      // the stamps have gone on as time has
	since  mark      // from here on the stamps of others have gone on as time has
}

type mark struct {
	stamp int64
	at    time.Time
}

// inStep is by how much a stamp and a clock, or what has passed, may differ to
// count as the same time: far above the way of a batch to a slow follower.
const inStep = 10 * time.Second

// longSeen is for how long a node must have seen the stamps of others go on as
// time passes, to hold them for the time although its own clock never agreed. A
// log that is read after a start goes by much faster.
const longSeen = 3 * inStep

func (p *proposer) passing() time.Time {
	if p.elapsed != nil {
		return p.elapsed()
	}
	return p.now()
}

// witness notes the time of a batch that was applied here, whoever stamped it. Young
// tells that it was committed a moment ago, and not before this node was down.
func (p *proposer) witness(young bool) {
	s := &p.stamps
	s.mu.Lock()
	defer s.mu.Unlock()
	if applied := p.appliedStamp(); applied > s.now.last || s.now.at.IsZero() {
		wall := p.wall()
		s.now = s.now.take(applied, wall, p.passing(), young)
		s.met = s.met || near(applied, wall)
	}
}

// appliedStamp returns the state's time as a stamp. If that time has been set back,
// it forgets what it knew of the clocks. The caller holds stamps.mu.
func (p *proposer) appliedStamp() int64 {
	if p.lastStamp == nil {
		return p.smNow()
	}
	stamp, setBack := p.lastStamp()
	if s := &p.stamps; setBack != s.setBack {
		s.setBack = setBack
		s.now.steady = false
		s.poll = clockPoll{}
	}
	return stamp
}

// wall is this node's clock as a stamp. The caller holds stamps.mu.
func (p *proposer) wall() int64 { return p.now().UnixNano() + int64(p.stamps.setBack) }

// young reports whether an entry was committed a short while ago at most: that is so
// if the state without it was the newest then.
func (g *Group) young(index uint64) bool {
	at := g.contacts.fresh(index - 1)
	return !at.IsZero() && g.cfg.Now().Sub(at) <= inStep
}

// take is the reading after a stamp that somebody else made, perhaps a while
// ago: the last one of a leader that has died is often applied only when the
// next one is elected. Since the one before, the state's time has gone on all
// the same, and by how much at least, every leader keeps to. How old the first
// ones are, which a node reads from its log when it starts, only its clock can
// tell: as a leader that took them for new it would lag by its cluster's outage,
// and the next one would make up for that at the cost of those who wait.
func (r reading) take(stamp, wall int64, at time.Time, young bool) reading {
	now := reading{last: stamp, at: at, steady: near(stamp, wall), since: mark{stamp, at}}
	if now.steady && !r.steady {
		now.last = max(stamp, wall)
	}
	now.steady = now.steady || young
	if r.at.IsZero() {
		return now
	}
	passed := int64(max(0, at.Sub(r.at)))
	now.last = max(now.last, r.last+passed-passed/10)
	now.steady = now.steady || r.steady && near(stamp, r.last+passed)
	if seen := at.Sub(r.since.at); near(stamp, r.since.stamp+int64(seen)) {
		now.since = r.since
		now.steady = now.steady || seen >= longSeen
	}
	return now
}

func near(a, b int64) bool { return max(a-b, b-a) <= int64(inStep) }

// stamp is the time of the next batch, and is taken for it.
func (p *proposer) stamp() int64 {
	s := &p.stamps
	s.mu.Lock()
	defer s.mu.Unlock()
	last, at := p.current()
	if p.mustPoll(last, at) {
		s.mu.Unlock()
		result := p.pollClocks()
		s.mu.Lock()
		last, at = p.current()
		s.poll = result
	}
	s.now = p.next(last, at)
	s.met = s.met || s.poll.agreed && s.poll.validAt(at)
	return s.now.last
}

// time is the state's time after a batch that is stamped now. Who asks changes nothing: a
// follower that took its own answers for stamps would not see those of its leader any more.
func (p *proposer) time() int64 {
	s := &p.stamps
	s.mu.Lock()
	defer s.mu.Unlock()
	stamp := p.next(p.current()).last
	return stamp - int64(s.setBack)
}

// current returns the reading with all that has been applied, and the time by the clock that nobody sets.
func (p *proposer) current() (reading, time.Time) {
	applied, at := p.appliedStamp(), p.passing()
	s := p.stamps.now
	if applied > s.last || s.at.IsZero() {
		s = s.take(applied, p.wall(), at, false)
	}
	return s, at
}

// mustPoll reports whether the time may have to jump, and the voters have not been asked.
func (p *proposer) mustPoll(s reading, at time.Time) bool {
	return p.pollClocks != nil && !s.steady && !p.stamps.poll.validAt(at)
}

// next is the reading that a batch makes now.
func (p *proposer) next(s reading, at time.Time) reading {
	passed := int64(max(0, at.Sub(s.at)))
	wall, mayJump := p.target(s, at)
	next := max(wall, s.last+passed-passed/10)
	if !mayJump {
		next = min(next, s.last+passed+passed/10)
	}
	return reading{last: next, at: at, steady: s.steady || mayJump, since: s.since}
}

// target returns the stamp that the time moves toward, and whether it may jump there.
func (p *proposer) target(s reading, at time.Time) (stamp int64, mayJump bool) {
	if p.pollClocks == nil {
		return p.wall(), !s.steady
	}
	stamp = s.last + int64(max(0, at.Sub(s.at)))
	if poll := p.stamps.poll; poll.agreed && poll.validAt(at) {
		stamp = poll.time + int64(at.Sub(poll.at)+p.stamps.setBack)
		mayJump = !s.steady || !p.stamps.met
	}
	if wall := p.wall(); near(wall, stamp) {
		stamp = wall
	}
	return stamp, mayJump
}
