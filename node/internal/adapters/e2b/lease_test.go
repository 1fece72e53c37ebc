package e2b

import (
	"context"
	"net/http"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
)

func TestTimeoutOfAResumeStartsWhenTheSandboxIsReady(t *testing.T) {
	for name, c := range map[string]struct {
		state, body     string
		left, meanwhile time.Duration // its time to live before the call, and what another caller sets during it
		want            time.Duration
	}{
		"a short timeout":           {state: "stopped", body: `{"timeout":5}`, want: 5 * time.Second},
		"a long timeout":            {state: "stopped", body: `{"timeout":600}`, want: 10 * time.Minute},
		"another caller wants more": {state: "stopped", body: `{"timeout":5}`, meanwhile: time.Hour, want: time.Hour},
		"its node had stopped it":   {state: "stopped", body: `{"timeout":5}`, left: 30 * time.Second, want: 30 * time.Second},
		"it has longer to run":      {state: "running", body: `{"timeout":5}`, left: time.Hour, want: time.Hour - 20*time.Second},
		"another caller wants less": {state: "stopped", body: `{"timeout":5}`, meanwhile: 30 * time.Second, want: 30 * time.Second},
		"another caller resumes it": {state: "running", body: `{"timeout":600}`, left: time.Minute, want: 10 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			now := r.service.host.Now()
			r.service.host.Now = func() time.Time { return now }
			r.box.State = c.state
			(*r.box.Labels)[labelStart] = "true"
			r.setDeadline(new(client.Duration(c.left)))
			r.handle(startRoute, r.start)
			r.handle("POST /v1/workspaces/box/processes", func(*http.Request) any { return client.Process{} })
			r.handle("POST /v1/workspaces/box/exec", func(*http.Request) any { // the ready command
				now = now.Add(20 * time.Second)
				if r.box.Deadline == nil || r.box.Deadline.Before(now) {
					t.Errorf("at the end of the start, its deadline is %v", r.box.Deadline)
				}
				if c.meanwhile != 0 {
					r.setDeadline(new(client.Duration(c.meanwhile)))
				}
				return client.ExecResult{Reason: "exit"}
			})
			r.service.host.Propose = func(_ context.Context, _ string, _ fsm.CommandType, body any) (fsm.Result, error) {
				r.setDeadline((*client.Duration)(body.(fsm.UpdateWorkspace).Options.TTL))
				return fsm.Result{}, nil
			}
			r.expect(r.control("POST /sandboxes/box/connect", c.body), "200 ")
			if left := r.box.Deadline.Sub(now).Round(time.Second); left != c.want {
				t.Errorf("%v are left, want %v", left, c.want)
			}
		})
	}
}

func TestResumeKeepsTheTimeoutOfAnotherCaller(t *testing.T) {
	for name, c := range map[string]struct {
		whileQueued, whileStarting bool
		want                       time.Duration
	}{
		"set while it waits for a node":   {whileQueued: true, want: time.Hour},
		"of a connect that returns first": {whileStarting: true, want: 40 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			now := r.service.host.Now()
			r.service.host.Now = func() time.Time { return now }
			r.box.State = "stopped"
			(*r.box.Labels)[labelStart] = "true"
			r.handle(startRoute, func(req *http.Request) any {
				started := r.start(req)
				if c.whileQueued {
					r.setDeadline(new(client.Duration(time.Hour)))
					return r.box
				}
				return started
			})
			r.handle("POST /v1/workspaces/box/processes", func(*http.Request) any { return client.Process{} })
			overtake := c.whileStarting
			r.handle("POST /v1/workspaces/box/exec", func(*http.Request) any { // the ready command
				if overtake {
					overtake = false
					r.mu.Unlock()
					defer r.mu.Lock()
					r.expect(r.control("POST /sandboxes/box/connect", `{"timeout":40}`), "200 ")
				}
				return client.ExecResult{Reason: "exit"}
			})
			r.service.host.Propose = func(_ context.Context, _ string, _ fsm.CommandType, body any) (fsm.Result, error) {
				r.setDeadline((*client.Duration)(body.(fsm.UpdateWorkspace).Options.TTL))
				return fsm.Result{}, nil
			}
			r.expect(r.control("POST /sandboxes/box/connect", `{"timeout":5}`), "200 ")
			if left := r.box.Deadline.Sub(now); left < c.want {
				t.Errorf("%v are left, want at least %v", left, c.want)
			}
		})
	}
}

func TestResumeYieldsToAConcurrentChange(t *testing.T) {
	for body, want := range map[string]fsm.TTLRule{`{"timeout":5}`: fsm.TTLReplaces, `{"timeout":600}`: fsm.TTLExtends} {
		r := newRig(t)
		r.box.State = "stopped"
		(*r.box.Labels)[labelStart] = "true"
		r.handle(startRoute, r.start)
		r.handle("POST /v1/workspaces/box/processes", func(*http.Request) any { return client.Process{} })
		r.handle("POST /v1/workspaces/box/exec", func(*http.Request) any { // the ready command
			r.state.Time = r.state.Time.Add(time.Second)
			return client.ExecResult{Reason: "exit"}
		})
		var got fsm.TTLRule
		r.service.host.Propose = func(_ context.Context, _ string, _ fsm.CommandType, update any) (fsm.Result, error) {
			got = update.(fsm.UpdateWorkspace).TTLRule
			return fsm.Result{}, nil
		}
		r.expect(r.control("POST /sandboxes/box/connect", body), "200 ")
		if got != want {
			t.Errorf("the last update for %s has the rule %d, want %d", body, got, want)
		}
	}
}
