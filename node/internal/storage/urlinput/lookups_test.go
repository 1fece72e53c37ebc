package urlinput

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/outbound"
)

func sheet(host *site, dir string, rows int) (remotes []*fsm.Remote) {
	for i := range rows {
		remotes = append(remotes, &fsm.Remote{URL: fmt.Sprintf("%s/%s/%d", host.url, dir, i)})
	}
	return remotes
}

// request looks up the steps of a job as one request does.
func (r *rig) request(submission string, steps ...[]*fsm.Remote) *problem.Error {
	for _, remotes := range steps {
		p := r.pinner()
		p.Submission = submission
		if err := p.LookUp(r.t.Context(), remotes); err != nil {
			return problem.From(err)
		}
		for _, remote := range remotes {
			_, _, err := p.Pin(remote)
			r.must(err)
		}
	}
	return nil
}

// serveWindows allows some requests, and then asks for a pause until the budget is set again.
func (r *rig) serveWindows(budget *atomic.Int32) *site {
	return r.serve(func(w http.ResponseWriter, req *http.Request) {
		if budget.Add(-1) < 0 {
			tooMany(w, "600")
			return
		}
		serving(text, `"1"`)(w, req)
	})
}

func TestThrottledSheetGoesOnInTheNextRequest(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var budget atomic.Int32
	host := r.serveWindows(&budget)
	rows := sheet(host, "rows", 150)

	budget.Store(133)
	if p := r.request("key", rows); p == nil || p.Reason != client.ReasonLookingUp || !p.Retryable() || !strings.Contains(p.Detail, "133 of 150") {
		t.Fatalf("the first request: %+v", p)
	}
	host.take()
	p := r.request("key", rows)
	if early := len(host.take()); p == nil || p.Reason != client.ReasonLookingUp || p.RetryAfter < time.Minute || !strings.Contains(p.Detail, "133 of 150") || early > 0 {
		t.Fatalf("during the pause, after %d requests: %+v", early, p)
	}
	if p := r.request("", rows); p == nil || p.Status != http.StatusFailedDependency {
		t.Errorf("a request that cannot be repeated: %+v", p)
	}

	r.endPauses()
	budget.Store(1000)
	if p, asked := r.request("key", rows), len(host.take()); p != nil || asked != 150-133 {
		t.Errorf("after the pause, %d more were looked up: %v", asked, p)
	}
	if p, asked := r.request("another", rows[:3]), len(host.take()); p != nil || asked != 3 {
		t.Errorf("another submission looked up %d of 3: %v", asked, p)
	}
	r.denied.Store(fsm.RemoteAccess{Host: host.host}, true)
	if p := r.request("key", rows); p == nil || p.Code() != client.CodeGrantDenied {
		t.Errorf("after a change of the policy: %+v", p)
	}
}

func TestEarlierStepsDoNotUseUpEveryWindow(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var budget atomic.Int32
	host := r.serveWindows(&budget)
	for range 3 {
		r.endPauses()
		budget.Store(4)
		p := r.request("key", sheet(host, "first", 4), sheet(host, "second", 4))
		if p == nil {
			return
		}
		if p.Reason != client.ReasonLookingUp {
			t.Fatal(p)
		}
	}
	t.Error("8 URLs were not looked up in 3 windows of 4")
}

func TestFailedLookupIsRepeated(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var requests atomic.Int32
	host := r.serve(func(w http.ResponseWriter, req *http.Request) {
		switch {
		case strings.HasPrefix(req.URL.Path, "/missing"):
			http.NotFound(w, req)
		case requests.Add(1) == 2:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			serving(text, `"1"`)(w, req)
		}
	})
	if p, asked := r.request("", sheet(host, "rows", 5)), len(host.take()); p != nil || asked != 6 {
		t.Errorf("after %d requests: %v", asked, p)
	}
	if p, asked := r.request("key", sheet(host, "missing", 1)), len(host.take()); p == nil || p.Code() != client.CodeInvalid || asked != 1 {
		t.Errorf("a missing file, after %d requests: %v", asked, p)
	}
}

func TestHostThatIsDownIsNotWaitedFor(t *testing.T) {
	r := newRig(t)
	synctest.Test(t, func(t *testing.T) {
		refuse := func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("connection refused") }
		r.hosts.transport.Build = func(*outbound.Dialer) *http.Transport { return &http.Transport{DialTLSContext: refuse} }
		p, began := r.pinner(), time.Now()
		p.Submission = "key"
		err := problem.From(p.LookUp(t.Context(), []*fsm.Remote{{URL: "https://host.test/f"}}))
		if took := time.Since(began); err.Status != http.StatusFailedDependency || took < failingFor || took > progressEvery {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

// guards P10
func TestKeptLookupsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSubmissions()
		pins := func(first, count int) (list []pin) {
			for i := range count {
				list = append(list, pin{Remote: fsm.Remote{URL: fmt.Sprintf("%04000d", first+i)}})
			}
			return list
		}
		greedy, other := submissionKey{namespace: "a@1"}, submissionKey{namespace: "b@1"}
		kept := 0
		for s.interrupt(greedy, pins(kept, 500), false) && kept < 10_000 {
			kept += 500
		}
		if kept == 0 || kept*4000 > submissionsBytes || !s.interrupt(other, pins(0, 100), false) {
			t.Errorf("one namespace keeps %d lookups, and another maybe none", kept)
		}
		if s.interrupt(other, pins(0, 100), false) {
			t.Error("a submission goes on without progress")
		}
		began := time.Now()
		for s.interrupt(other, nil, true) && time.Since(began) < time.Hour {
			time.Sleep(time.Minute)
		}
		if waited := time.Since(began); waited != maxThrottledFor {
			t.Errorf("a host that lets nothing through is waited for %v", waited)
		}
		time.Sleep(submissionLife)
		if err := s.sweep(t.Context()); err != nil || s.memory.Used() != 0 || len(s.byKey) != 0 {
			t.Errorf("%d bytes are left: %v", s.memory.Used(), err)
		}
	})
}
