package hostmounts

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/node/internal/lib/outcome"
)

func TestMountOf(t *testing.T) {
	mounts := []mount{{id: 1, point: "/"}, {id: 2, point: "/mnt/lab"}, {id: 3, point: "/mnt/lab/deep"}, {id: 4, point: "/mnt/lab"}}
	for path, want := range map[string]int{"/srv": 1, "/mnt/laboratory": 1, "/mnt/lab": 4, "/mnt/lab/x": 4, "/mnt/lab/deep/x": 3} {
		if got := mountOf(path, mounts); got.id != want {
			t.Errorf("%s is on %+v, want %d", path, got, want)
		}
	}
}

func TestHungMountHoldsOneThreadAndNothingElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outcomes := outcome.NewTracker(time.Now)
		p := newProber(outcomes)
		back := make(chan struct{})
		var stuck atomic.Int32
		p.touch = func(path string) bool {
			if strings.HasPrefix(path, "/lab") {
				stuck.Add(1)
				<-back
			}
			return false
		}
		lab, began := mount{id: 2, point: "/lab"}, time.Now()
		for i := range 100 {
			if err := p.check(t.Context(), lab, fmt.Sprint("/lab/", i)); !errors.Is(err, errHung) {
				t.Fatalf("path %d: %v", i, err)
			}
		}
		if err := p.check(t.Context(), mount{id: 1, point: "/"}, "/srv"); err != nil {
			t.Errorf("another mount: %v", err)
		}
		if took := time.Since(began); stuck.Load() != 1 || took != hungAfter {
			t.Errorf("%d probes are stuck, and the checks took %v", stuck.Load(), took)
		}
		if found := outcomes.Failures(); len(found) != 1 || found[0].Subject != "/lab" {
			t.Errorf("the status has %+v", found)
		}

		close(back)
		synctest.Wait()
		if err := p.check(t.Context(), lab, "/lab/1"); err != nil || len(outcomes.Failures()) > 0 {
			t.Errorf("once it is back: %v, %+v", err, outcomes.Failures())
		}
	})
}

func TestStuckProbesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProber(nil)
		back := make(chan struct{})
		defer close(back)
		var stuck atomic.Int32
		p.touch = func(string) bool {
			stuck.Add(1)
			<-back
			return false
		}
		for id := range 2 * maxProbes {
			if err := p.check(t.Context(), mount{id: id, point: "/lab"}, "/lab"); !errors.Is(err, errHung) {
				t.Fatalf("mount %d: %v", id, err)
			}
		}
		if stuck.Load() != maxProbes {
			t.Errorf("%d probes are stuck", stuck.Load())
		}
	})
}
