package node

import (
	"context"
	"fmt"
	"net"
	"time"
)

const (
	finishingPoll = 100 * time.Millisecond
	// leaderlessWait is how long a shutdown waits for finishing attempts while no leader could take their results.
	leaderlessWait = 30 * time.Second
	// stopExtension is what a draining node asks of systemd, again and again. It also covers the rest of the shutdown.
	stopExtension = 2 * time.Minute
)

// awaitFinishing waits for as long as finishing is true, up to a limit. It allows for a gap:
// an election, or the report of the last result.
func awaitFinishing(ctx context.Context, limit time.Duration, finishing func() bool) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for seenAt := time.Now(); time.Since(seenAt) < leaderlessWait; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(finishingPoll):
		}
		if finishing() {
			seenAt = time.Now()
		}
	}
}

// extendStopTimeout keeps systemd from killing the node until ctx ends. See sd_notify(3).
func extendStopTimeout(ctx context.Context, notifySocket string) error {
	if notifySocket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", notifySocket)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	for {
		_, err := fmt.Fprintf(conn, "EXTEND_TIMEOUT_USEC=%d", stopExtension.Microseconds())
		if err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(stopExtension / 4):
		}
	}
}
