package sim

import (
	"context"
	"errors"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// scripted stands for the simulation, whose seeds do not fail on demand: each takes a
// simulated minute and holds, but for the cases of a shell's switch over the seed.
func scripted(t *testing.T, cases string) Binary {
	t.Helper()
	b := Binary{t.TempDir()}
	script := "#!/bin/sh\nwhile [ $1 != -sim.seed ]; do shift; done\ncase $2 in\n" + cases +
		"\nesac\necho '    sim_test.go:1: 1 seeds, 1m0s simulated in 1s'\n"
	if err := os.WriteFile(b.path(), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	return b
}

func TestSearchGoesOnAfterACrash(t *testing.T) {
	var out strings.Builder
	r, err := scripted(t, "12) echo 'panic: oh'; exit 2;;").Run(t.Context(), Options{Module: module, From: 11, Seeds: 7, Out: &out})
	if err != nil || r.Seeds != 7 || r.Simulated != 6*time.Minute || !slices.Equal(r.Failed, []uint64{12}) {
		t.Errorf("%+v, %v", r, err)
	}
	if out.String() != "panic: oh\n" {
		t.Errorf("it said %q, want the words of the seed that failed alone", &out)
	}
}

func TestSearchEndsWithEnoughSimulated(t *testing.T) {
	r, err := scripted(t, "").Run(t.Context(), Options{Module: module, Simulated: 10 * time.Minute, For: time.Nanosecond, Out: io.Discard})
	if err != nil || r.Seeds < 10 || r.Seeds >= 10+runtime.GOMAXPROCS(0) {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestHaltedSearchKeepsItsFindings(t *testing.T) {
	b := scripted(t, "1) ;; 2) echo '    sim_test.go:1: lost at 1s: t1'; exit 1;; *) exec tail -f /dev/null;;")
	ctx, halt := context.WithCancel(t.Context())
	defer halt()
	r, err := b.Run(ctx, Options{Module: module, From: 1, For: time.Hour, Out: io.Discard, Each: func(_, sum Result) {
		if sum.Seeds == 2 {
			halt()
		}
	}})
	if !errors.Is(err, context.Canceled) || r.Seeds != 2 || !slices.Equal(r.Failed, []uint64{2}) {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestSearchEndsWhenASeedCannotRun(t *testing.T) {
	r, err := scripted(t, "*) echo 'no such flag'; exit 2;;").Run(t.Context(), Options{Module: module, For: time.Hour, Out: io.Discard})
	if err == nil || !strings.Contains(err.Error(), "no such flag") || r.Seeds != 0 {
		t.Errorf("%+v, %v", r, err)
	}
}
