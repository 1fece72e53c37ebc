package workspace

import (
	"testing"
	"time"

	"holdfast/sandbox"
)

func TestOnlyWorkingProcessesAreBusy(t *testing.T) {
	now := time.Now()
	in := &activity{ownProcesses: 1, observedAt: now.Add(-10 * time.Second), load: sandbox.Load{CPU: time.Minute}}
	for load, want := range map[sandbox.Load]bool{
		{Processes: 2, CPU: time.Minute + time.Second}:          true,
		{Processes: 2, CPU: time.Minute + 100*time.Millisecond}: false, // a server that polls
		{Processes: 1, CPU: time.Minute + time.Second}:          false, // it has ended
	} {
		if in.busy(load, now) != want {
			t.Errorf("%+v: want %t", load, want)
		}
	}
}
