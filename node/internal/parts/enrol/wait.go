package enrol

import (
	"context"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"holdfast/internal/poll"
	"holdfast/node/internal/parts/config"
)

// RetryAndLog repeats try until it succeeds or ctx ends. It logs each new error, and a lasting one every minute.
func RetryAndLog(ctx context.Context, log hclog.Logger, message string, try func() error) error {
	pace := poll.Pace{Min: 250 * time.Millisecond, Max: 5 * time.Second}
	var logged string
	var loggedAt time.Time
	for began := time.Now(); ctx.Err() == nil; {
		err := try()
		if err == nil {
			return nil
		}
		reason := strings.ReplaceAll(err.Error(), "\n", "; ")
		due := reason != logged || time.Since(loggedAt) > time.Minute
		if due && ctx.Err() == nil {
			log.Warn(message, "reason", reason)
			logged, loggedAt = reason, time.Now()
		}
		_ = pace.Sleep(ctx, time.Since(began)) // the loop checks ctx
	}
	return ctx.Err()
}

// AwaitOwnName waits for the name that a node has to resolve in order to start. An orchestrator
// publishes it only after it has started the process.
func AwaitOwnName(ctx context.Context, cfg config.Config, log hclog.Logger, lookup func(context.Context, string) ([]string, error)) error {
	host, _, _ := net.SplitHostPort(cfg.Listen) // Validate reports a bad address
	if config.Unspecified(host) {
		host, _, _ = net.SplitHostPort(cfg.Advertise)
	}
	if host == "" {
		return nil
	}
	return RetryAndLog(ctx, log, "waiting for this node's own name to resolve", func() error {
		_, err := lookup(ctx, host)
		return err
	})
}
