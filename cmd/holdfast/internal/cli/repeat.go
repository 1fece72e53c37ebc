package cli

import (
	"context"
	"fmt"
	"time"
)

// Repeat runs f once, or every interval until ctx ends.
func (a *App) Repeat(ctx context.Context, every time.Duration, f func() error) error {
	if every == 0 {
		return f()
	}
	tick := time.NewTicker(max(every, 100*time.Millisecond))
	defer tick.Stop()
	for {
		if a.OutTTY && !a.JSON {
			fmt.Fprint(a.Out, "\x1b[H\x1b[2J") // home and clear
		}
		if err := f(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// Each runs f for every argument, prints the failures of all but the first
// and returns that one.
func (a *App) Each(args []string, f func(string) error) error {
	var first error
	for _, arg := range args {
		err := f(arg)
		if err != nil && first != nil {
			a.Warn("%s", Clean(err.Error()))
		} else if err != nil {
			first = err
		}
	}
	return first
}
