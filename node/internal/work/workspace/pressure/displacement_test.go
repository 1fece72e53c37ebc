package pressure

import (
	"errors"
	"testing"
	"time"

	"holdfast/node/internal/work/workspace/lifecycle"
)

func TestDisplacementCostsNoProcesses(t *testing.T) {
	full := errors.New("the quota is full")
	for name, c := range map[string]struct {
		guest, serves bool
		waited        time.Duration
		change        func(*Workspace)
		fragile       bool
		want          Displacement
	}{
		"empty":                  {want: Stops},
		"a process":              {change: func(w *Workspace) { w.Work = Processes }, waited: time.Hour, fragile: true},
		"a session":              {change: func(w *Workspace) { w.Sessions = 1 }, fragile: true},
		"between two commands":   {change: func(w *Workspace) { w.UsedAt = now }, fragile: true},
		"a result to collect":    {change: func(w *Workspace) { w.ProcessesAt = now }, fragile: true},
		"leftovers":              {change: func(w *Workspace) { w.Leftovers = true }, fragile: true},
		"stopping":               {change: func(w *Workspace) { w.Work, w.State = Processes, lifecycle.Stopping }},
		"a busy guest":           {guest: true, change: func(w *Workspace) { w.Work, w.Sessions = InCall, 1 }, want: SleepsBetweenCalls},
		"a new guest":            {guest: true, change: func(w *Workspace) { w.Since = now }},
		"it serves":              {guest: true, serves: true, waited: lullWait},
		"it serves for too long": {guest: true, serves: true, waited: CallWait, want: SleepsAtOnce},
		"a lull":                 {guest: true, waited: lullWait, change: func(w *Workspace) { w.Lull = true }, want: SleepsAtOnce},
		"it was in a call":       {guest: true, change: func(w *Workspace) { w.Failure, w.SleepAfter = lifecycle.ErrInUse, now.Add(1) }},
		"its sleep has failed":   {guest: true, change: func(w *Workspace) { w.Failure, w.SleepAfter = full, now.Add(1) }, fragile: true},
		"later, with a process":  {guest: true, change: func(w *Workspace) { w.Failure, w.Work = full, Processes }, want: SleepsBetweenCalls},
		"later, without":         {guest: true, change: func(w *Workspace) { w.Failure = full }, want: Stops},
	} {
		w := native("a/w", time.Minute)
		w.Work, w.CanKeepMemory = Nothing, c.guest
		if c.change != nil {
			c.change(&w)
		}
		if got := w.Displace(now.Add(-c.waited), now, c.serves); got != c.want || w.Fragile(now) != c.fragile {
			t.Errorf("%s: got %d, want %d; fragile is %v", name, got, c.want, w.Fragile(now))
		}
	}
}

func TestReservationEvictsThoseThatLoseNothingFirst(t *testing.T) {
	busy, empty := native("large/busy", 0), native("small/empty", time.Hour)
	busy.Bytes, empty.Work = 300<<20, Nothing
	for _, c := range []struct {
		offerMiB, availableMiB int64
		want                   string
	}{{1000, 400, "guest"}, {1000, 300, "guest empty"}, {1000, 299, "busy"}, {499, 400, "busy"}} {
		n := nodeOf(c.availableMiB, busy, empty, guest("small/guest", 0))
		n.Offer = c.offerMiB << 20
		if got := namesOf(n.ToEvict()); got != c.want {
			t.Errorf("%+v: it stops %q", c, got)
		}
	}
}

func TestWhatCountsAsUse(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Workspace)
		want   time.Duration
	}{
		"nothing":   {func(*Workspace) {}, time.Minute},
		"a session": {func(w *Workspace) { w.Sessions = 1 }, 0},
		"a call":    {func(w *Workspace) { w.Work = InCall }, 0},
		"a start":   {func(w *Workspace) { w.Since = now.Add(-time.Second) }, time.Second},
		"a resume":  {func(w *Workspace) { w.Since, w.Resumed = now, true }, time.Minute},
	} {
		w := Workspace{UsedAt: now.Add(-time.Minute), Since: now.Add(-time.Hour)}
		c.change(&w)
		if got := w.UnusedFor(now); got != c.want {
			t.Errorf("after %s: %s, want %s", name, got, c.want)
		}
	}
}
