package main

import (
	"context"
	"errors"

	"holdfast/chaos/fault/launch"
	"holdfast/client"
	"holdfast/node"
	"holdfast/sandbox"
)

// runIfChild runs first in main. It does not return in a re-executed child.
func runIfChild() {
	node.RunIfAgent()
	sandbox.RunIfChild()
	launch.RunIfChild()
}

// joinExitCode returns the exit code for err if it comes from joining a cluster.
func joinExitCode(ctx context.Context, err error) (int, bool) {
	var refused *node.JoinError
	switch {
	case errors.Is(err, node.ErrJoinToken):
		return exitUsage, true
	case errors.As(err, &refused) && refused.Code != client.CodeUnavailable, errors.Is(err, node.ErrWrongCluster):
		return exitRefused, true
	case errors.As(err, &refused), errors.Is(err, node.ErrNotJoined) && ctx.Err() == nil:
		return exitUnavailable, true
	}
	return 0, false
}

func supportedLevel() int { return node.FeatureLevel() }
