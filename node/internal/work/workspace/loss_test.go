package workspace

import (
	"testing"

	"holdfast/node/internal/work/workspace/lifecycle"
)

func TestDisruptions(t *testing.T) {
	eviction := lifecycle.Ending{Cause: lifecycle.Eviction, Evicted: true}
	shutdown := lifecycle.Ending{Cause: lifecycle.Shutdown}
	idle, busy := interruption{hadProcesses: true}, interruption{inUse: true, hadProcesses: true}
	for name, c := range map[string]struct {
		e                       lifecycle.Ending
		was                     interruption
		canKeep, kept, is, lost bool
	}{
		"an idle one sleeps":          {e: eviction, was: idle, canKeep: true, kept: true},
		"a busy one sleeps":           {e: eviction, was: busy, canKeep: true, kept: true, is: true},
		"a native one gives way":      {e: eviction, was: idle, is: true, lost: true},
		"it had no processes":         {e: eviction},
		"it had data in /dev/shm":     {e: eviction, was: interruption{usedShm: true}, is: true},
		"a checkpoint fails":          {e: shutdown, was: idle, canKeep: true, is: true, lost: true},
		"a native one's node stops":   {e: shutdown, was: busy},
		"it ends by itself":           {was: busy, canKeep: true},
		"its user wants no processes": {e: lifecycle.Ending{Cause: lifecycle.Request, FilesOnly: true}, was: busy, canKeep: true},
	} {
		life := lifecycle.Life{Ending: c.e, Traits: lifecycle.Traits{CanKeepMemory: c.canKeep}}
		if d, is := disruptionOf(life, c.was, c.kept); is != c.is || d.Lost != c.lost {
			t.Errorf("%s: %t, %+v", name, is, d)
		}
	}
}
