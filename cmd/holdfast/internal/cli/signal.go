package cli

import (
	"context"
	"os/signal"
	"syscall"
)

// UntilHangup is ctx, but ends also with the terminal, as when an ssh connection
// drops: what is broken must be healed then, too. Under nohup it does not, and to
// listen for the signal would undo that.
func UntilHangup(ctx context.Context) (context.Context, context.CancelFunc) {
	if signal.Ignored(syscall.SIGHUP) {
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}
