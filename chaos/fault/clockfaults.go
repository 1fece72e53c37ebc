package fault

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"holdfast/chaos/fault/clock"
)

// clocks moves the wall clocks of nodes' processes. It does not own them, so that a
// clock can jump during a pause: another strike may end one, and start the next, at
// any time. It belongs to one goroutine at a time.
type clocks map[*Node]int // the ID of the process that is struck

func clocksOf(nodes []*Node) clocks {
	c := clocks{}
	for _, n := range nodes {
		c[n] = n.PID()
	}
	return c
}

// shift is nil once the clock of the node's process was seen to be off by so much.
func (c clocks) shift(ctx context.Context, n *Node, by time.Duration) error {
	if !n.Alive() {
		return fmt.Errorf("%s: %w", n.Name, errEnded)
	}
	if pid := n.PID(); pid != c[n] {
		// Until it answers it may be the launcher, whose exec brings a true clock.
		if _, err := n.Status(ctx); err != nil {
			return err
		}
		c[n] = pid
	}
	return n.moveClock(c[n], by)
}

// moveClock moves the clock of a process of the node, and reads it back.
func (n *Node) moveClock(pid int, by time.Duration) error {
	n.stopping.Lock()
	defer n.stopping.Unlock()
	if err := clock.Shift(pid, by); err != nil {
		return err
	}
	got, err := clock.Offset(pid)
	if err == nil && got != by {
		err = fmt.Errorf("the clock of %s is off by %s", n.Name, got)
	}
	return err
}

// restore restores those processes that still live: a new one has a true clock.
func (c clocks) restore(ctx context.Context) error {
	var errs []error
	for n, pid := range c {
		// One that was just killed refuses, and counts as alive until it is reaped.
		errs = append(errs, until(ctx, "a true clock on "+n.Name, func() error {
			if !n.Alive() || n.PID() != pid {
				return nil
			}
			return n.moveClock(pid, 0)
		}))
	}
	return errors.Join(errs...)
}

// clockJump moves the wall clocks of the targets' processes. Nothing that
// counts durations may notice.
func clockJump(s *Strike) actions {
	by, c := s.Step.With.Duration("by"), clocksOf(s.Targets)
	return actions{
		inject: func(ctx context.Context) error {
			for _, n := range s.Targets {
				if err := until(ctx, "a jump on "+n.Name, func() error { return c.shift(ctx, n, by) }); err != nil {
					return err
				}
			}
			return nil
		},
		bit: func(context.Context) (string, error) { // they were read back
			return fmt.Sprintf("the clocks of %s are off by %s", joined(s.Targets), by), nil
		},
		heal: c.restore,
	}
}

// clockStrobe moves them to and fro.
func clockStrobe(s *Strike) actions {
	by, every := s.Step.With.Duration("by"), s.Step.With.Duration("every")
	c := clocksOf(s.Targets)
	var mu sync.Mutex
	jumps, failed := map[*Node]int{}, map[*Node]error{} // guarded by mu
	var stop func() error
	return actions{
		inject: func(ctx context.Context) error {
			next := by
			stop = loop(ctx, func(ctx context.Context) error {
				for _, n := range s.Targets {
					err := c.shift(ctx, n, next)
					mu.Lock()
					if failed[n] = err; err == nil {
						jumps[n]++
					}
					mu.Unlock()
				}
				next = -next
				return pass(ctx, every)
			})
			return nil
		},
		bit: func(ctx context.Context) (string, error) {
			err := until(ctx, "two jumps", func() error {
				mu.Lock()
				defer mu.Unlock()
				for _, n := range s.Targets {
					if jumps[n] < 2 {
						return errors.Join(fmt.Errorf("%d on %s", jumps[n], n.Name), failed[n])
					}
				}
				return nil
			})
			return fmt.Sprintf("the clocks of %s jump by %s to and fro", joined(s.Targets), by), err
		},
		heal: func(ctx context.Context) error { return errors.Join(stop(), c.restore(ctx)) },
	}
}
