package sessions

import (
	"testing"
	"testing/synctest"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/sandbox"
)

// endless is a sandbox that never ends.
type endless struct{ *sandbox.Guest }

func (endless) Done() <-chan struct{} { return nil }

func TestSessionWaitsForAStartingWorkspace(t *testing.T) {
	const after = startWait / 4
	for name, c := range map[string]struct {
		event   func(*attempt.Attempt)
		waits   time.Duration
		running bool
	}{
		"it starts":  {func(a *attempt.Attempt) { a.Started(endless{}) }, after, true},
		"it fails":   {(*attempt.Attempt).Close, after, false},
		"it is slow": {func(*attempt.Attempt) {}, startWait, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &Service{pools: newPools(0), targets: map[attempt.Ref]*target{}, starting: map[attempt.Ref]chan struct{}{}}
			a := &attempt.Attempt{Host: &feature.Host{}}
			a.Spec = &fsm.Spec{}
			s.Accept(a, struct{ Workspace }{})
			time.AfterFunc(after, func() { c.event(a) })
			began := time.Now()
			s.awaitStart(t.Context(), a.Ref())
			waited, running := time.Since(began), s.running(a.Ref()) != nil
			if waited != c.waits || running != c.running {
				t.Errorf("%s: after %s, running is %v", name, waited, running)
			}
			a.Close()
			if len(s.starting) > 0 {
				t.Errorf("%s: the attempt is still listed", name)
			}
		})
	}
}

func TestOnlyASlurmJobsSessionWaitsForAStartingTask(t *testing.T) {
	for spec, want := range map[*fsm.Spec]time.Duration{{}: 0, {Slurm: &fsm.SlurmJob{}}: startWait} {
		synctest.Test(t, func(t *testing.T) {
			s := &Service{pools: newPools(0), targets: map[attempt.Ref]*target{}, starting: map[attempt.Ref]chan struct{}{}}
			a := &attempt.Attempt{Host: &feature.Host{}}
			a.Spec = spec
			s.Accept(a, nil)
			defer a.Close()
			began := time.Now()
			s.awaitStart(t.Context(), a.Ref())
			if waited := time.Since(began); waited != want {
				t.Errorf("waited %s, want %s", waited, want)
			}
		})
	}
}
