package cgroup

import (
	"os"
	"path/filepath"
	"testing"
)

func TestRefusalIsBlamedOnTheLimitThatWasHit(t *testing.T) {
	for name, c := range map[string]struct {
		counted, peak string // in the group of 100
		hit           int    // the group above that counts a refusal
		peakAbove     string // of the outer one
		want          Refusal
		wantDir       int
	}{
		"nothing":                       {"0", "5", -1, "900", Refusal{}, -1},
		"its own":                       {"1", "100", -1, "100", Refusal{Own: true, Max: 100}, -1},
		"its own, with a raced peak":    {"1", "98", -1, "900", Refusal{Own: true, Max: 100}, -1},
		"its own, without a peak":       {"1", "", -1, "", Refusal{Own: true, Max: 100}, -1},
		"its own and a shared one":      {"1", "100", 0, "100", Refusal{Own: true, Max: 100}, -1},
		"that of all tasks, from 6.11":  {"0", "5", 0, "100", Refusal{Shared: true, Max: 400}, 0},
		"a container's, from 6.11":      {"0", "5", 1, "900", Refusal{Shared: true, Max: 900}, 1},
		"a container's, before 6.11":    {"1", "5", -1, "900", Refusal{Shared: true, Max: 900}, 1},
		"one out of sight, before 6.11": {"1", "5", -1, "100", Refusal{Shared: true}, -1},
	} {
		own := group(t, 2, []string{PIDs}, "pids.max=100", "pids.peak="+c.peak, "pids.events=max "+c.counted)
		all := group(t, 2, nil, "pids.max=400", "pids.peak=100", localPIDEvents+"=max 7")
		outer := group(t, 2, nil, "pids.max=900", "pids.peak="+c.peakAbove, localPIDEvents+"=max 7")
		above := []groupDir{all, outer}
		for i := range above {
			fd, err := openCounter(filepath.Join(above[i].path, localPIDEvents))
			if err != nil {
				t.Fatal(err)
			}
			above[i].counters = map[string]int{localPIDEvents: fd}
			defer above[i].closeCounters()
		}
		w := (&Manager{hier: []hierarchy{{above: above}, {}}}).WatchRefusals(nil)
		if c.hit >= 0 {
			if err := os.WriteFile(filepath.Join(above[c.hit].path, localPIDEvents), []byte("max 8"), 0); err != nil {
				t.Fatal(err)
			}
		}
		if c.wantDir >= 0 {
			c.want.Dir = above[c.wantDir].path
		}
		if got := w.Refusal(&Group{dirs: []groupDir{own}}); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestCommandIsNotBlamedForAnEarlierRefusal(t *testing.T) {
	d := group(t, 2, []string{PIDs}, "pids.max=100", "pids.peak=100", "pids.events=max 3")
	g := &Group{dirs: []groupDir{d}}
	w := new(Manager).WatchRefusals(g)
	if got := w.Refusal(g); got != (Refusal{}) {
		t.Errorf("without a new refusal: %+v", got)
	}
	if err := os.WriteFile(filepath.Join(d.path, "pids.events"), []byte("max 4"), 0); err != nil {
		t.Fatal(err)
	}
	if got, want := w.Refusal(g), (Refusal{Own: true, Max: 100}); got != want {
		t.Errorf("after a new refusal: %+v, want %+v", got, want)
	}
}

func TestPeakThatCannotBeResetIsMarkedAsEarlier(t *testing.T) {
	d := group(t, 2, Required, peakV2+"=9000")
	g := &Group{dirs: []groupDir{d}}
	if g.Usage().PeakIsEarlier {
		t.Error("the first task's peak is not its own")
	}
	if err := (&Series{group: g, keepsPeak: true}).ResetPeak(); err != nil || !g.Usage().PeakIsEarlier {
		t.Errorf("a smaller task has the first one's peak (%v)", err)
	}
	if err := os.WriteFile(filepath.Join(d.path, peakV2), []byte("9001"), 0); err != nil || g.Usage().PeakIsEarlier {
		t.Errorf("a larger task's peak is not its own (%v)", err)
	}
}
