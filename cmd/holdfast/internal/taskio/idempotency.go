package taskio

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// IdempotencyKey makes a submission one, however often it is sent.
type IdempotencyKey string

// KeyOf is the key that was given, or a new one: who is told to send the same again
// must be able to.
func KeyOf(given string) IdempotencyKey {
	return IdempotencyKey(cmp.Or(given, rand.Text()))
}

// Again says how to repeat a submission that may have had effect.
func (k IdempotencyKey) Again() string {
	return fmt.Sprintf("to retry without submitting twice, pass --idempotency-key %s", k)
}

// Unsure adds to a submission's failure how to repeat it, if it may have had effect.
func Unsure(ctx context.Context, a *cli.App, err error, key IdempotencyKey) error {
	var call *client.CallError
	switch {
	case err == nil:
	case ctx.Err() != nil: // nothing is said of err itself
		a.Warn("interrupted, but it may have been submitted: %s", key.Again())
	case errors.As(err, &call) && call.Unsure:
		return fmt.Errorf("%w\nIt may have been submitted: %s", err, key.Again())
	}
	return err
}
