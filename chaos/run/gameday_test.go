//go:build chaos

package run

import (
	"context"
	"crypto/ed25519"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/chaos/check"
	"holdfast/chaos/cluster"
	"holdfast/chaos/gameday"
	"holdfast/chaos/scenario"
	"holdfast/client"
)

// village is a cluster that people use: a service manager starts its nodes again,
// guardians stand beside them, and it has tasks of others.
func village(t *testing.T) Real {
	t.Helper()
	c, err := cluster.Start(t.Context(), cluster.Options{Binary: program, Env: []string{"HOLDFAST_DRAIN=500ms"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	ctx, cancel := context.WithCancel(t.Context())
	var managers sync.WaitGroup
	t.Cleanup(managers.Wait)
	t.Cleanup(cancel)
	for _, n := range c.Nodes {
		managers.Go(func() {
			for {
				select {
				case <-n.Ended():
				case <-ctx.Done():
					return
				}
				if err := c.StartNode(n); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	cl, err := c.Client(c.Nodes...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	for range 2 { // of one name, and they never end: none of it is the run's business
		if _, err := cl.Submit(t.Context(), client.TaskSpec{
			Name: "backup", Command: []string{"true"}, Constraints: []client.Constraint{{Key: "tape", Op: "exists"}},
			Resources: client.Resources{CPUMillis: 100, MemoryBytes: 16 << 20},
		}); err != nil {
			t.Fatal(err)
		}
	}
	out := Real{Client: cl, Token: c.AdminToken, Rate: 30}
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	out.Key = key
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	for _, n := range c.Nodes {
		g, err := gameday.Open(t.Context(), n.Dir, public)
		if err != nil {
			t.Fatal(err)
		}
		srv := httptest.NewServer(g.Handler())
		t.Cleanup(func() {
			srv.Close()
			if err := g.Close(); err != nil {
				t.Error(err)
			}
		})
		out.Guards = append(out.Guards, strings.TrimPrefix(srv.URL, "http://"))
	}
	return out
}

// A scenario on a cluster that people use: what guardians can do bites and is
// healed by their word, the rest is named, and a halt heals.
func TestRealCluster(t *testing.T) {
	needCluster(t)
	place := village(t)
	run := func(t *testing.T, ctx context.Context, scn scenario.Scenario, place Real, tell func(Line)) *Result {
		t.Helper()
		var one sync.Mutex // lines come from several goroutines
		res, err := Run(ctx, scn, Options{Seed: 3, Out: filepath.Join(t.TempDir(), "run"), Real: &place, Tell: func(l Line) {
			one.Lock()
			defer one.Unlock()
			if l.What != "load" {
				t.Logf("%s %s", l.What, l.Text)
				tell(l)
			}
		}})
		if err != nil {
			t.Fatal(err)
		}
		return res
	}

	t.Run("holds", func(t *testing.T) {
		res := run(t, t.Context(), parse(t, visit), place, func(Line) {})
		if res.Run.Tier != "T3" || res.Bit != 2 || res.Skipped != 0 || !slices.Equal(res.NotExercised, []string{"isolate"}) || res.Acked < 20 {
			t.Errorf("%+v", res)
		}
		for _, f := range res.Judgement.Faults {
			if f.Healed == 0 || !strings.Contains(f.Evidence, "process") {
				t.Errorf("the guardian's word is missing: %+v", f)
			}
		}
		for _, v := range res.Judgement.Verdicts {
			// A busy machine may be late, and that is all that it may be.
			if v.Outcome == check.Violated && v.Kind != check.Recovery {
				t.Errorf("%s: %+v", v.Check, v.Violations)
			}
		}
		for _, name := range []string{"no-leaks", "no-secret-on-disk", "no-overlap-of-attempts"} {
			if v := res.Judgement.Verdict(name); v.Outcome != check.NotExercised {
				t.Errorf("%s is %s: nobody looked at the hosts", name, v.Outcome)
			}
		}
	})

	t.Run("an order is refused", func(t *testing.T) {
		_, key, err := ed25519.GenerateKey(nil)
		if err != nil {
			t.Fatal(err)
		}
		other, told := place, false
		other.Key = key
		scn := parse(t, visit)
		scn.Schedule, scn.Workload.For = scn.Schedule[:1], scenario.Duration(3*time.Second)
		scn.Schedule[0].On = scenario.Target{Role: scenario.One, N: 1} // there is always one, also where elections are slow
		res := run(t, t.Context(), scn, other, func(l Line) {
			told = told || strings.Contains(l.Text, "kill on node(1) was left out") && strings.Contains(l.Text, "refused")
		})
		if !told || res.Skipped != 1 || res.Injected != 0 || len(res.Judgement.Faults) != 0 {
			t.Errorf("told: %v, %+v", told, res)
		}
	})

	t.Run("a halt heals", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		scn := parse(t, strings.ReplaceAll(visit, "for: 9s", "for: 10m"))
		scn.Schedule = scn.Schedule[2:]
		scn.Schedule[0].For = scenario.Duration(9 * time.Minute)
		healed := false
		res := run(t, ctx, scn, place, func(l Line) {
			if l.Fault == "pause" && strings.Contains(l.Text, " took effect: ") {
				cancel()
			}
			healed = healed || strings.Contains(l.Text, "pause healed: ")
		})
		if res.Code != CodeHalted || res.Run.Stopped != scenario.Halted || !healed {
			t.Errorf("code %d, stopped %q, healed %v", res.Code, res.Run.Stopped, healed)
		}
	})
}
