// Package poll waits for conditions that nothing announces, in programs and in tests.
package poll

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Pace bounds the pause between two checks. Within the bounds it is a tenth of the time
// waited so far, so a long wait leaves the CPU to whatever it waits for.
type Pace struct{ Min, Max time.Duration }

// After returns the pause for a wait that has lasted so long.
func (p Pace) After(waited time.Duration) time.Duration { return max(p.Min, min(waited/10, p.Max)) }

// Sleep makes that pause. It returns the error of ctx if that ends first.
func (p Pace) Sleep(ctx context.Context, waited time.Duration) error {
	select {
	case <-time.After(p.After(waited)):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

type finalError struct{ error }

// Final marks a check's error as one that waiting will not change.
func Final(err error) error { return finalError{err} }

// Until repeats check until it returns nil or a Final error. If ctx ends first, it returns
// the last check's error.
func (p Pace) Until(ctx context.Context, check func() error) error {
	for begun := time.Now(); ; {
		err := check()
		if final, ok := err.(finalError); ok {
			return final.error
		}
		if err == nil {
			return nil
		}
		if ended := p.Sleep(ctx, time.Since(begun)); ended != nil {
			return err
		}
	}
}

// For is Until with an error that also says what was awaited, and wraps that of ctx.
func (p Pace) For(ctx context.Context, what string, check func() error) error {
	err := p.Until(ctx, check)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("wait for %s: %w; last: %w", what, ctx.Err(), err)
	}
	return err
}

// T is the part of testing.TB that a wait needs.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// Succeeds fails a test unless check, which may be a request, returns nil within a minute.
func Succeeds(t T, what string, check func() error) {
	t.Helper()
	Pace{10 * time.Millisecond, 100 * time.Millisecond}.require(t, what, check)
}

// True fails a test unless a condition that is cheap to check holds within a minute.
func True(t T, what string, holds func() bool) {
	t.Helper()
	Pace{time.Millisecond, 5 * time.Millisecond}.require(t, what, func() error {
		if !holds() {
			return errors.New("not yet")
		}
		return nil
	})
}

func (p Pace) require(t T, what string, check func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute) // a test's own has ended in its cleanups
	defer cancel()
	if err := p.For(ctx, what, check); err != nil {
		t.Fatalf("%v", err)
	}
}
