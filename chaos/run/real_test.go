package run

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/check"
	"holdfast/chaos/gameday"
	"holdfast/chaos/history"
	"holdfast/chaos/scenario"
)

const visit = `
name: visit
about: What guardians can do.
workload: {for: 9s, rate: 40}
schedule:
  - {at: 1s, fault: kill, on: leader, for: 1s}
  - {at: 2s, fault: isolate, on: follower, for: 2s}
  - {at: 3s, fault: pause, on: follower, for: 1s}
steady: {after: 3s, within: 5m, min_rate: 1, max_error: 1} # a busy machine is late
bounds: {no_writes: 60s, min_bites: 2, recover: 5m}
`

// deaf is a fault that nobody sees healed.
type deaf struct{ strike }

func (deaf) Names() []string                        { return []string{"node2"} }
func (deaf) Heal(context.Context) error             { return nil }
func (deaf) Healed(context.Context) (string, error) { return "", errors.New("no answer") }

// A node that is not seen to serve again ends the run: people use the cluster.
func TestUnhealedEndsTheRun(t *testing.T) {
	ctx, stop := context.WithCancelCause(t.Context())
	defer stop(nil)
	hist, err := history.Create(t.TempDir(), history.Since(time.Now()))
	if err != nil {
		t.Fatal(err)
	}
	defer hist.Close()
	r := &runner{opt: Options{Real: &Real{}, Tell: func(Line) {}}, hist: hist, tap: scenario.NewWatch(), stop: stop}
	r.heal(ctx, deaf{}, scenario.Step{Fault: "pause"}, 1)
	tally := r.tap.Tally()
	if ctx.Err() == nil || len(tally.Unhealed) != 1 {
		t.Errorf("it goes on: %+v", tally)
	}
	if code := tally.Code(check.CodeHeld, &history.Run{Stopped: context.Cause(ctx).Error()}); code != check.CodeNotHealed {
		t.Errorf("code %d", code)
	}
}

// An order that was cut off on its way struck nobody, which only a halt can show: its
// guardian tells of no fault.
func TestOrderThatNeverCame(t *testing.T) {
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	cut := false
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && !cut {
			cut = true
			panic(http.ErrAbortHandler)
		}
		_ = json.NewEncoder(w).Encode(gameday.Report{Cluster: "c", Node: "n1"})
	}))
	defer srv.Close()
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	s := &orderedStrike{name: "n1"} // its time is over
	s.deed, s.lost = gameday.Begin(t.Context(), key, gameday.Post{Addr: srv.Listener.Addr().String(), Cluster: "c", Node: "n1"}, gameday.Pause, time.Millisecond)
	if !errors.Is(s.lost, gameday.ErrNotVerified) {
		t.Fatalf("the answer was lost: %v", s.lost)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := s.Heal(ctx); err != nil {
		t.Fatal(err)
	}
	if text, err := s.Healed(ctx); err != nil || !strings.Contains(text, "never came") {
		t.Errorf("%q: %v", text, err)
	}
}

// The load of a scenario shrinks to what a cluster in use can bear, and with it what
// counts as steady. A modest one stays as it is.
func TestGentle(t *testing.T) {
	scn := parse(t, visit)
	scn.Steady.MinRate = 10
	gentle(&scn, 3, 20) // of 40 by clients and 60 by the prober
	w := scn.Workload
	if w.Rate != 8 || w.Prober.Every.D() != 250*time.Millisecond || scn.Steady.MinRate != 2 {
		t.Errorf("%+v, at least %v", w, scn.Steady.MinRate)
	}
	if gentle(&scn, 3, 1000); scn.Workload.Rate != w.Rate {
		t.Errorf("%+v", scn.Workload)
	}
}

// Other people's tasks make a cluster forget the run's sooner, and excuse no lost one
// beyond that, however many they are.
func TestOthers(t *testing.T) {
	for name, c := range map[string]struct {
		tasks []string
		lost  string
		want  check.Outcome
	}{
		"lost soon":                      {tasks: []string{"t101", "t9000", "t9100"}, lost: "t9000", want: check.Violated},
		"forgotten":                      {tasks: []string{"t101", "t9000", "t9100"}, lost: "t101", want: check.Undecided},
		"lost where none were forgotten": {tasks: []string{"t1", "t1003"}, lost: "t1", want: check.Violated},
	} {
		t.Run(name, func(t *testing.T) {
			events := []history.Event{{Kind: history.Sample, State: &history.State{Finished: 1000, Queued: 3}}}
			for i, task := range append(c.tasks, c.lost) {
				e := history.Event{ID: int64(i + 1), At: int64(2 * i), Op: history.Probe, Key: task, Kind: history.OK, Task: task}
				if i == len(c.tasks) {
					e.Op, e.Key, e.Kind, e.Code = history.Get, "", history.Refused, "not_found"
				}
				begun := e
				begun.Kind, begun.Code = history.Invoke, ""
				e.At++
				events = append(events, begun, e)
			}
			o, run := &others{}, history.Run{}
			for i := range events {
				o.see(&events[i])
			}
			o.limit(&run.Limits)
			got, err := check.Judge(&run, history.Slice(events), check.Options{})
			if err != nil {
				t.Fatal(err)
			}
			if v := got.Verdict("acknowledged-never-lost"); v.Outcome != c.want {
				t.Errorf("with %+v it is %s: %+v", run.Limits, v.Outcome, v)
			}
		})
	}
}
