package formation

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"

	"holdfast/chaos/suite"
)

var (
	names    = []string{"a", "b", "c"}
	errFault = errors.New("fault")
)

// world runs real candidates as coroutines, so that a seed decides the order of every message, write and fault.
type world struct {
	*rand.Rand
	servers []*server
	faulty  bool
	founded int

	// Negative controls: each takes one safeguard away.
	skipSecondSurvey, hideBusy bool
}

type server struct {
	*world
	disk string // the cluster in its data directory
	cut  bool

	candidate *Candidate // nil once it runs as a member
	resume    func() (struct{}, bool)
	kill      func()
	yield     func(struct{}) bool
	surveyed  []Response
}

// pause lets others run, and reports whether the process is still alive.
func (s *server) pause() bool { return s.yield(struct{}{}) }

func (s *server) restart() {
	s.kill()
	s.candidate = nil
	if s.disk != "" {
		return
	}
	s.candidate = NewCandidate(s.Uint64(), names)
	s.resume, s.kill = iter.Pull(func(yield func(struct{}) bool) {
		s.yield = yield
		for s.pause() {
			if err := s.candidate.Try(context.Background(), s); err == nil {
				s.pause()
				s.candidate = nil
				return
			}
		}
	})
}

func (s *server) ask(i int) Response {
	alive := s.pause()
	peer := s.servers[i]
	r := Response{Addr: names[i]}
	switch {
	case !alive, s.faulty && peer != s && (s.cut || peer.cut):
		r.Err = errFault
	case peer.candidate == nil:
		r.Cluster = peer.disk
	default:
		r.Status = peer.candidate.Status()
		r.Busy = r.Busy && !s.hideBusy
	}
	return r
}

func (s *server) Survey(context.Context) []Response {
	if s.skipSecondSurvey && s.candidate.Status().Busy {
		return s.surveyed
	}
	s.surveyed = make([]Response, len(names))
	for _, i := range s.Perm(len(names)) {
		s.surveyed[i] = s.ask(i)
	}
	s.pause()
	return s.surveyed
}

func (s *server) Join(_ context.Context, addr string) error {
	admission := s.ask(slices.Index(names, addr))
	if admission.Cluster == "" {
		return errFault
	}
	return s.store(admission.Cluster)
}

func (s *server) Found(context.Context) error {
	s.founded++
	return s.store(fmt.Sprint("cluster", s.founded))
}

func (s *server) store(cluster string) error {
	alive := s.pause()
	if !alive || s.faulty && s.IntN(8) == 0 {
		return errFault
	}
	s.disk = cluster
	return nil
}

// step injects a fault, or lets one server run for a while.
func (w *world) step() {
	s := w.servers[w.IntN(len(w.servers))]
	switch fault := w.IntN(20); {
	case w.faulty && fault == 0:
		s.cut = w.IntN(4) == 0
	case w.faulty && fault == 1:
		s.restart()
	case w.faulty && fault < 14 && s.disk != "":
		s.disk = ""
		s.restart()
	default:
		for range 1 + w.IntN(8) {
			s.resume()
		}
	}
}

func (w world) run(seed uint64) error {
	w.Rand = rand.New(rand.NewPCG(seed, 0))
	for range names {
		s := &server{world: &w, kill: func() {}}
		w.servers = append(w.servers, s)
		s.restart()
		defer func() { s.kill() }()
	}
	for step := range 600 {
		w.faulty = step < 400
		w.step()
		var clusters []string
		for _, s := range w.servers {
			if s.disk != "" {
				clusters = append(clusters, s.disk)
			}
		}
		complete := len(clusters) == len(names)
		if len(slices.Compact(clusters)) > 1 {
			return errTwoClusters
		}
		if complete && !w.faulty {
			return nil
		}
	}
	return errors.New("a server has no cluster, although the faults have ended")
}

var errTwoClusters = errors.New("there are two clusters")

func (w world) search() error {
	for seed := range uint64(500) {
		if err := w.run(seed); err != nil {
			return fmt.Errorf("seed %d: %w", seed, err)
		}
	}
	return nil
}

// guards P18
func TestFormationModel(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	if err := (world{}).search(); err != nil {
		t.Error(err)
	}
	for name, control := range map[string]world{"the second survey": {skipSecondSurvey: true}, "the busy flag": {hideBusy: true}} {
		err := control.search()
		t.Logf("without %s: %v", name, err)
		if !errors.Is(err, errTwoClusters) {
			t.Errorf("the model does not miss %s", name)
		}
	}
}
