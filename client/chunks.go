package client

import (
	"context"
	"fmt"
	"time"

	"holdfast/internal/stall"
)

// chunkTimeout ends a request for a chunk in which no byte moves. The server is silent while
// the chunk waits for its turn to be replicated.
const chunkTimeout = 6 * time.Minute

type chunksKey struct{}

// movingChunks marks the context of an upload or a download. Its requests last for as long as
// bytes move, and a server that is busy with other transfers uses up none of their attempts.
func movingChunks(ctx context.Context) context.Context {
	return context.WithValue(ctx, chunksKey{}, true)
}

func movesChunks(ctx context.Context) bool { return ctx.Value(chunksKey{}) != nil }

// limitAttempt returns the context for one attempt of a request.
func limitAttempt(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if movesChunks(ctx) {
		return stall.Watch(ctx, timeout)
	}
	return context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no response within %v", timeout))
}
