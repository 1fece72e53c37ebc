package e2b

import (
	"fmt"
	"testing"
	"time"

	"holdfast/fsm"
)

// guards P10
func TestWatchersHaveAShare(t *testing.T) {
	s := &Service{watchers: map[string]*watcher{}}
	for i := range maxWatchers {
		w := &watcher{principal: fmt.Sprint("token:", i), namespace: "flood"}
		if s.admitWatcher(w) == nil {
			s.watchers[w.principal] = w
		}
	}
	err := s.admitWatcher(&watcher{principal: "token:bob", namespace: "other"})
	if len(s.watchers) != maxWatchers*3/4 || err != nil {
		t.Errorf("one namespace has %d watchers, and another got %v", len(s.watchers), err)
	}
}

func TestCallerAtItsLimitDisplacesNobodyElsesEvents(t *testing.T) {
	r := newRig(t)
	spec, _ := fsm.Marshal(fsm.Spec{Command: []string{"x"}, Workspace: "box", Durable: true})
	task := fsm.Submission{Shape: fsm.Shape{CPUMillis: 100, MemoryBytes: 64 << 20}, Spec: spec}
	r.state.Must(fsm.CmdStartWorkspace, fsm.StartWorkspace{Create: fsm.CreateWorkspace{Name: "box", Owner: "ann", IdleTimeout: time.Hour, Task: task}})
	s := r.service
	newWatcher := func(principal string) *watcher {
		w := &watcher{principal: principal, namespace: "default", sandbox: "box", stop: func() {}, expiry: time.NewTimer(time.Hour)}
		record, _ := s.sandboxOf(w)
		w.createdAt = record.CreatedAt
		return w
	}
	ended := newWatcher("bob")
	ended.err = errOverflow
	s.watchers = map[string]*watcher{"ended": ended}
	for i := range maxPrincipalWatchers {
		s.watchers[fmt.Sprint(i)] = newWatcher("ann")
	}
	if s.addWatcher("more", newWatcher("ann"), fileWatch{}) == nil || s.watchers["ended"] == nil {
		t.Errorf("a watcher beyond the limit was not simply refused: there are %d", len(s.watchers))
	}
}
