package workspace

import (
	"context"
	"testing"
	"time"

	"holdfast/node/internal/workspace/copystore"
	"holdfast/sandbox"
)

// pausable is a sandbox whose runtime can keep processes. The decisions call none of its methods.
type pausable struct{ sandbox.Instance }

func (pausable) Checkpoint(context.Context, string) (func(), error) { panic("not a decision") }

// crowd makes workspaces of 100 MiB on one node.
type crowd struct {
	now   time.Time
	files *copystore.Copy
}

func newCrowd(t *testing.T) crowd { return crowd{time.Now(), newSmallDisk(t).newCopy()} }

func (c crowd) native(key string, idle time.Duration) *instance {
	in := named(key)
	in.load = sandbox.Load{ResidentBytes: 100 << 20}
	in.usedAt = c.now.Add(-idle)
	return in
}

func (c crowd) guest(key string, idle time.Duration) *instance {
	in := c.native(key, idle)
	in.sandbox = pausable{}
	in.files = c.files
	return in
}

func (c crowd) waiter(key string, waited time.Duration) *instance {
	in := named(key)
	in.expectedBytes = 100 << 20
	in.waitingSince = c.now.Add(-waited)
	return in
}

func TestOnlyIdleGuestsSleepEarly(t *testing.T) {
	c := newCrowd(t)
	attached, failed, leaving := c.guest("large/attached", time.Hour), c.guest("large/failed", time.Hour), c.guest("large/leaving", time.Hour)
	attached.sessions = 1
	failed.sleepAfter = c.now.Add(time.Second)
	leaving.sleeping = true
	running := []*instance{
		c.guest("small/other", 9*time.Hour), c.native("large/native", 9*time.Hour), c.guest("large/busy", 0), attached, failed, leaving,
		c.guest("large/newer", time.Minute), c.guest("large/older", time.Hour),
	}
	for mib, want := range map[int64]string{700: "", 699: "older", 500: "older newer", 0: "older newer other"} {
		if got := namesOf(toSleep(running, mib<<20, idleBeforeSleep, c.now)); got != want {
			t.Errorf("with %d MiB %q sleep, want %q", mib, got, want)
		}
	}
	if got := namesOf(overMemory([]*instance{c.native("a/native", time.Hour), c.guest("a/guest", time.Minute)}, 100<<20)); got != "guest" {
		t.Errorf("%q gives way, although another would keep its processes", got)
	}
}

func TestStartWaitsForMemory(t *testing.T) {
	c := newCrowd(t)
	idle, busy, native, leaving := c.guest("a/idle", time.Minute), c.guest("a/busy", 0), c.native("a/native", time.Hour), c.guest("a/leaving", 0)
	leaving.sleeping = true
	admitted := named("a/admitted")
	admitted.admitted = true
	admitted.expectedBytes = 200 << 20
	for name, tc := range map[string]struct {
		running, starting []*instance
		waited            time.Duration
		admit             bool
		sleepers          string
	}{
		"there is space":                {running: []*instance{idle}, admit: true},
		"an idle one makes space":       {running: []*instance{idle, busy}, sleepers: "idle"},
		"one is making space":           {running: []*instance{idle, leaving}, waited: idleWait},
		"and takes too long":            {running: []*instance{idle, leaving}, waited: stoppingWait, admit: true},
		"all are busy":                  {running: []*instance{busy, busy}},
		"and stay so":                   {running: []*instance{busy, busy}, waited: idleWait, admit: true},
		"none can ever sleep":           {running: []*instance{native, native}, admit: true},
		"the space has been given away": {starting: []*instance{admitted}},
	} {
		q := memoryQueue{running: tc.running, starting: tc.starting, available: 250 << 20}
		if admit, sleepers := q.decide(c.waiter("a/new", tc.waited), c.now); admit != tc.admit || namesOf(sleepers) != tc.sleepers {
			t.Errorf("%s: admitted %t, and %q sleep", name, admit, namesOf(sleepers))
		}
	}

	q := memoryQueue{running: []*instance{busy, busy}, available: 250 << 20, admittedAt: c.now}
	q.starting = []*instance{c.waiter("a/oldest", time.Minute), c.waiter("b/newer", time.Second), c.waiter("b/older", time.Minute/2), admitted}
	if got := q.next().Spec.Workspace; got != "older" {
		t.Errorf("%s starts first", got)
	}
	if admit, _ := q.decide(q.next(), c.now); admit {
		t.Error("all that have waited long start at once")
	}
}

func TestProcessesAreSacrificedLast(t *testing.T) {
	c := newCrowd(t)
	evicted := func(key string, mib int64) *instance {
		in := c.guest(key, 0)
		in.load.ResidentBytes = mib << 20
		in.evicted = true
		in.ending = new(evictionEnding(memoryReason, 0, true))
		return in
	}
	saved := evicted("a/saved", 50)
	saved.checkpointed = true
	running := []*instance{c.guest("a/staying", 0), evicted("a/small", 100), evicted("a/large", 200), saved}
	for mib, want := range map[int64]string{50: "", 51: "large", 900: "large small"} {
		if got := namesOf(toSacrifice(running, mib<<20)); got != want {
			t.Errorf("%d MiB beyond the last resort it kills %q, want %q", mib, got, want)
		}
	}
}

func TestDisruptions(t *testing.T) {
	with := func(e ending, inUse, hadProcesses bool) ending {
		e.inUse, e.hadProcesses = inUse, hadProcesses
		return e
	}
	eviction := evictionEnding(memoryReason, 0, true)
	for name, c := range map[string]struct {
		e                       ending
		canKeep, kept, is, lost bool
	}{
		"an idle one sleeps":          {e: with(eviction, false, true), canKeep: true, kept: true},
		"a busy one sleeps":           {e: with(eviction, true, true), canKeep: true, kept: true, is: true},
		"a native one gives way":      {e: with(eviction, false, true), is: true, lost: true},
		"it had no processes":         {e: with(eviction, false, false)},
		"a checkpoint fails":          {e: with(shutdownEnding(0), false, true), canKeep: true, is: true, lost: true},
		"a native one's node stops":   {e: with(shutdownEnding(0), true, true)},
		"its user wants no processes": {e: with(requestedEnding(false, true), true, true), canKeep: true},
	} {
		if d, is := disruptionOf(c.e, c.canKeep, c.kept); is != c.is || d.Lost != c.lost {
			t.Errorf("%s: %t, %+v", name, is, d)
		}
	}
}
