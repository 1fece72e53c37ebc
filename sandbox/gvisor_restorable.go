package sandbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/sandbox/internal/agent"
)

// Of a guest's network, a memory image has only the sockets on lo and its link. A restore loses
// further devices and iptables rules, and can hang at a nested network namespace. The checkpoint
// itself leaves such a namespace paused for ever.

var errRunsDocker = errors.New("it runs Docker, whose networks gVisor cannot restore; containers that were running are started again")

// MayCheckpoint reports, at no cost, whether Checkpoint is worth trying. It goes by the last try.
func (g *Guest) MayCheckpoint() bool { return !g.spec.Docker && !g.unrestorable.Load() }

// checkRestorable refuses a guest that a checkpoint would damage. An agent that does not respond
// prevents nothing.
func (g *Guest) checkRestorable(ctx context.Context) error {
	const askTimeout = 10 * time.Second
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	reply, err := g.call(ctx, agent.Request{Op: agent.OpObstacle})
	obstacle := reply.Obstacle
	if err != nil { // an older agent can only show the usual cause
		if pid, _ := g.ReadFile(ctx, "/var/run/docker.pid", 1); len(pid) > 0 {
			obstacle = "Docker's networks"
		}
	}
	g.unrestorable.Store(obstacle != "")
	if obstacle != "" {
		return fmt.Errorf("it has %.80s, which gVisor cannot restore", printable(obstacle))
	}
	return nil
}
