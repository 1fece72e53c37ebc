package rollcall

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"holdfast/consensus"
	"holdfast/node/internal/lib/formation"
)

var podNames = []string{"s0", "s1", "s2", "s3", "s4"}

// controls each take one safeguard away. With all of them, the servers behave as 0.10.0's.
type controls struct {
	ignoreFiles  bool // a new voter is ready without its copies
	promoteFirst bool // a successor votes beside its dead predecessor
	noDiscovery  bool // a new server asks only its peers
	keepDeparted bool // voters that the peers no longer name keep their votes
}

// world is a StatefulSet, its operator, and its cluster.
type world struct {
	*rand.Rand
	controls
	now int

	pods      [5]*pod
	cachedIPs [5]int // what DNS says; 0 for none
	replicas  int
	template  []string // the peers that a new pod gets
	shrinkTo  int      // the operator is removing the servers from this number on, if it is not 0
	byValues  bool     // the rollout is one that dropped servers without removing them

	servers []*server // the members
	files   int
	founded int
}

type pod struct {
	world  *world
	name   string
	volume *server // nil if it is empty

	ip        int // 0 if there is no such pod
	startsAt  int
	peers     []string
	candidate *formation.Candidate
	settled   bool
}

func (p *pod) running() bool { return p.ip != 0 && p.world.now >= p.startsAt }

// ready is the chart's readiness probe.
func (p *pod) ready() bool { return p.settled && !p.volume.removed && p.world.hasLeader() }

func (p *pod) recreate() {
	w := p.world
	p.ip = 1 + w.IntN(1<<30)
	p.startsAt = w.now + 2 + w.IntN(12)
	p.peers = w.template
	p.candidate = formation.NewCandidate(w.Uint64(), p.peers)
	p.settled = false
}

func (p *pod) replaceVolume() {
	p.volume = nil
	p.recreate()
}

// scale is a helm upgrade, which also changes the peers, or else kubectl scale.
func (w *world) scale(replicas int, helm bool) {
	w.replicas = replicas
	if helm {
		w.template = podNames[:replicas]
	}
	for i, p := range w.pods {
		switch {
		case i < replicas && p.ip == 0:
			p.recreate()
		case i >= replicas && p.ip != 0:
			p.ip, p.settled = 0, false
			if w.IntN(2) == 0 { // otherwise the claim is kept
				p.volume = nil
			}
		}
	}
}

func (w *world) unready() []*pod {
	return slices.DeleteFunc(slices.Clone(w.pods[:w.replicas]), (*pod).ready)
}

// rollOut replaces the last pod that has an old list of peers. It reports whether there was one.
func (w *world) rollOut() bool {
	for _, p := range slices.Backward(w.pods[:w.replicas]) {
		if !slices.Equal(p.peers, w.template) {
			p.recreate()
			return true
		}
	}
	return false
}

// carryOn finishes what has been begun, and reports whether it has changed anything or must be waited for.
func (w *world) carryOn() bool {
	if w.shrinkTo != 0 {
		for _, p := range w.pods[w.shrinkTo:w.replicas] {
			if !p.volume.removed && !w.remove(p.volume) {
				return true
			}
		}
		w.scale(w.shrinkTo, w.IntN(2) == 0)
		w.shrinkTo = 0
		return true
	}
	for _, p := range w.unready() {
		if p.running() && p.volume != nil && p.volume.removed {
			p.replaceVolume() // as its log advises
			return true
		}
	}
	if len(w.unready()) > 0 {
		return w.byValues
	}
	w.byValues = w.byValues && slices.ContainsFunc(w.pods[:w.replicas], func(p *pod) bool { return len(p.peers) > w.replicas })
	return (w.byValues || w.IntN(2) == 0) && w.rollOut()
}

// disturb does anything that the probes allow. The only pod that is not ready may always go again.
func (w *world) disturb() {
	unready := w.unready()
	victim := w.pods[w.IntN(w.replicas)]
	action := w.IntN(6)
	if len(unready) == 1 && w.replicas >= 3 && w.IntN(40) == 0 {
		victim, action = unready[0], w.IntN(3)
	} else if len(unready) > 0 {
		return
	}
	listsFive := !slices.ContainsFunc(w.pods[:], func(p *pod) bool { return p.ip == 0 || len(p.peers) < 5 })
	switch size := 1 + 2*w.IntN(3); {
	case action == 0:
		victim.recreate()
	case action <= 2 && w.replicas >= 3:
		victim.replaceVolume()
	case action == 3 && listsFive && len(w.template) == 5:
		w.scale(3, true)
		w.byValues = w.rollOut()
	case size > w.replicas:
		w.scale(size, w.IntN(2) == 0)
	case size < w.replicas && action == 4:
		w.shrinkTo = size
	}
}

func (w *world) observe() {
	for _, s := range w.servers {
		up := slices.ContainsFunc(w.pods[:], func(p *pod) bool { return p.volume == s && p.running() })
		if up != s.up {
			s.up, s.since = up, w.now
		}
	}
}

func (w *world) tick() {
	w.now++
	w.observe()
	if w.IntN(10) == 0 {
		for i, p := range w.pods {
			w.cachedIPs[i] = p.ip
		}
	}
	for _, i := range w.Perm(len(w.pods)) {
		if w.pods[i].running() {
			w.pods[i].run()
		}
	}
	if w.hasLeader() {
		w.autopilot()
		if w.files < 8 || w.files < maxFiles && w.IntN(30) == 0 {
			w.store()
		}
	}
}

// operate is the turn of the orchestrator and the operator.
func (w *world) operate(calm bool) {
	busy := w.carryOn()
	if !busy && !calm {
		w.disturb()
	}
}

var (
	errFileLost     = errors.New("a file is lost")
	errQuorumLost   = errors.New("the quorum is lost")
	errTwoClusters  = errors.New("there are two clusters")
	errNoTolerance  = errors.New("all pods are ready, but the cluster tolerates no failure")
	errNeverSettles = errors.New("the cluster does not settle")
)

func (w *world) check() error {
	if w.founded > 1 {
		return errTwoClusters
	}
	kept := slices.DeleteFunc(slices.Clone(w.servers), func(s *server) bool {
		return !slices.ContainsFunc(w.pods[:w.replicas], func(p *pod) bool { return p.volume == s })
	})
	for file := range w.files {
		if count(kept, func(s *server) bool { return s.files[file] }) == 0 {
			return errFileLost
		}
	}
	if w.founded > 0 && count(kept, func(s *server) bool { return s.voter }) <= len(w.voters())/2 {
		return errQuorumLost
	}
	if w.replicas >= 3 && len(w.unready()) == 0 && consensus.Tolerates(w.members()) == 0 {
		return errNoTolerance
	}
	return nil
}

func (c controls) run(seed uint64) error {
	w := &world{Rand: rand.New(rand.NewPCG(seed, 0)), controls: c}
	for i, name := range podNames {
		w.pods[i] = &pod{world: w, name: name}
	}
	w.scale(1+2*w.IntN(3), true)
	const busyTicks, calmTicks = 500, 1500
	for w.now < busyTicks+calmTicks {
		calm := w.now >= busyTicks
		w.operate(calm)
		w.tick()
		if err := w.check(); err != nil {
			return err
		}
		whole := len(w.unready()) == 0 && consensus.Tolerates(w.members()) == w.replicas/2
		if calm && whole {
			return nil
		}
	}
	return errNeverSettles
}

// finds returns the first seed that ends with an error, or with the given one.
func (c controls) finds(want error) error {
	for seed := range uint64(200) {
		err := c.run(seed)
		if err != nil && (want == nil || errors.Is(err, want)) {
			return fmt.Errorf("seed %d: %w", seed, err)
		}
	}
	return nil
}

// guards P13 P18 P19
func TestOrchestratorModel(t *testing.T) {
	if err := (controls{}).finds(nil); err != nil {
		t.Error(err)
	}
	released := controls{ignoreFiles: true, promoteFirst: true, noDiscovery: true, keepDeparted: true}
	for want, control := range map[error]controls{
		errFileLost: {ignoreFiles: true}, errQuorumLost: {promoteFirst: true}, errTwoClusters: {noDiscovery: true}, errNoTolerance: {keepDeparted: true},
	} {
		for _, c := range []controls{control, released} {
			found := c.finds(want)
			t.Logf("with %+v: %v", c, found)
			if found == nil {
				t.Errorf("with %+v, the model never finds that %v", c, want)
			}
		}
	}
}
