package sandbox

import (
	"context"

	"holdfast/sandbox/internal/agent"
	"holdfast/sandbox/internal/linux"
)

// reportGrowth wakes the agent's memory guard whenever the guest takes more memory, until the guest
// is killed. Without these reports the agent polls, which costs gVisor far more than it costs here.
func (g *Guest) reportGrowth() {
	conn, _, err := g.request(g.alive, agent.Request{Op: agent.OpGrowth})
	if err != nil {
		return
	}
	defer conn.Close()
	defer context.AfterFunc(g.alive, func() { conn.Close() })()
	var least int64 // since the last report
	for g.awaitBusy() {
		used := g.Load().MemoryBytes()
		least = min(least, used)
		if used-least >= agent.GrowthBytes {
			least = used
			if _, err := conn.Write([]byte{0}); err != nil {
				return
			}
		}
		linux.Sleep(g.alive, agent.LookPause(g.spec.Limits.MemoryBytes-used))
	}
}

// awaitBusy returns when the agent is not alone, or false when the guest is killed.
func (g *Guest) awaitBusy() bool {
	for !g.busy.Load() && g.alive.Err() == nil {
		select {
		case <-g.statusChanged:
		case <-g.alive.Done():
		}
	}
	return g.alive.Err() == nil
}
