package agent

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestRedial(t *testing.T) {
	const never = time.Hour
	for _, c := range []struct {
		name      string
		takes     []time.Duration // for each call; the last one repeats
		outcome   error
		want      error
		wantCalls int
	}{
		{"at once", []time.Duration{0}, nil, nil, 1},
		{"refused", []time.Duration{0}, syscall.ECONNREFUSED, syscall.ECONNREFUSED, 1},
		{"two ports are ignored", []time.Duration{never, never, 0}, nil, nil, 3},
		{"a slow sandbox", []time.Duration{2 * time.Second}, nil, nil, 5},
		{"nothing responds", []time.Duration{never}, nil, context.DeadlineExceeded, 6},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				calls := 0
				_, err := Redial(ctx, func(ctx context.Context) (*net.TCPConn, error) {
					takes := c.takes[min(calls, len(c.takes)-1)]
					calls++
					select {
					case <-time.After(takes):
						return nil, c.outcome
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				})
				if !errors.Is(err, c.want) || calls != c.wantCalls {
					t.Errorf("%v after %d calls, want %v after %d", err, calls, c.want, c.wantCalls)
				}
			})
		})
	}
}
