package hostmounts

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/sandbox"
)

func TestHungSubmountsDelayOnlyTheFirstTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := submountProber{newProber(nil), make(chan struct{}, 4)}
		back := make(chan struct{})
		defer close(back)
		p.touch = func(path string) bool {
			if path != "/proj/well" {
				<-back
			}
			return false
		}
		var mounts []mount
		for id, point := range []string{"/home", "/proj", "/proj/well", "/proj/hung", "/proj/idle", "/projects"} {
			mounts = append(mounts, mount{id, point, point == "/proj/idle"})
		}
		spec := &sandbox.Spec{Mounts: []sandbox.Mount{{Source: "/proj"}}, Account: &sandbox.HostAccount{Hidden: []string{"/home/ada/.config"}}}
		began := time.Now()
		for range 3 {
			if got := p.unresponsive(t.Context(), touchedBy(spec, mounts)); !slices.Equal(got, []string{"/home", "/proj/hung"}) {
				t.Errorf("got %q", got)
			}
		}
		if took := time.Since(began); took != hungAfter {
			t.Errorf("it took %v", took)
		}
	})
}
