package node

import (
	"time"

	"holdfast/sandbox"
)

// memoryKillPoll is how long a task that is retried for memory goes on after it has lost a process.
const memoryKillPoll = 500 * time.Millisecond

// waitStrictly is Wait for a task for which any kill for memory ends the attempt. Without its
// child, a pipeline would succeed with a wrong result, and a pool of workers would hang.
func waitStrictly(instance sandbox.Instance) sandbox.Result {
	killOnMemoryKill(instance)
	res := instance.Wait()
	wasStopped := res.Reason != sandbox.EndExit && res.Reason != sandbox.EndSignal && res.Reason != sandbox.EndOutOfMemory
	switch {
	case res.MemoryKills == 0 || wasStopped:
	case res.MemoryReached:
		res.Reason = sandbox.EndOutOfMemory
	default: // the machine ran out of it, so the task needs no more
		res.Reason = sandbox.EndLost
	}
	return res
}

func killOnMemoryKill(instance sandbox.Instance) {
	ticker := time.NewTicker(memoryKillPoll)
	defer ticker.Stop()
	for instance.Load().MemoryKills == 0 {
		select {
		case <-instance.Done():
			return
		case <-ticker.C:
		}
	}
	instance.Kill(sandbox.EndOutOfMemory)
}
