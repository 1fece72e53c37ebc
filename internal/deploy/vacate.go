package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/client"
)

// This file takes a node out of service for its restart, and returns it. A mark on the host
// records what the upgrade has done, so that an operator's own drain or cordon stays.

const upgradeReason = "holdfast deploy upgrade"

// vacate waits until the node may restart, and returns its earlier record.
func (f *Fleet) vacate(ctx context.Context, m *machine) (client.Node, error) {
	before, err := f.node(ctx, m)
	if err != nil {
		return before, err
	}
	if f.opt.KeepWork {
		return before, f.awaitIdle(ctx, m, before)
	}
	if f.opt.CordonFor > 0 {
		return before, f.cordon(ctx, m, before)
	}
	return before, f.drain(ctx, m, before)
}

func (f *Fleet) drain(ctx context.Context, m *machine, before client.Node) error {
	if before.State != "draining" {
		if err := f.startDrain(ctx, m, "--reason", upgradeReason); err != nil {
			return err
		}
	}
	return poll(ctx, f.opt.DrainTimeout, func() error {
		switch n, err := f.node(ctx, m); {
		case err != nil:
			m.progress("draining: the cluster does not respond")
			return err
		case n.State == "ready" || n.State == "cordoned":
			return finalError{errors.New("the node was undrained while the upgrade waited for it")}
		case isBusy(n):
			m.progress(fmt.Sprintf("waiting for %d running task(s)", n.Running))
			return fmt.Errorf("%d task(s) are still running", n.Running)
		}
		return nil
	})
}

func (f *Fleet) startDrain(ctx context.Context, m *machine, flags ...string) error {
	m.Drained = true
	if err := m.do(ctx, "mark", "drained"); err != nil {
		return err
	}
	return f.control.do(ctx, slices.Concat([]string{"api", "nodes", "drain"}, flags, []string{"--", m.nodeID})...)
}

// cordon moves nothing. It waits until the node's work has ended or the time is up.
func (f *Fleet) cordon(ctx context.Context, m *machine, before client.Node) error {
	if err := f.startCordon(ctx, m, before); err != nil {
		return err
	}
	deadline := time.Now().Add(f.opt.CordonFor)
	return poll(ctx, f.opt.CordonFor+f.opt.HealthTimeout, func() error {
		switch n, err := f.node(ctx, m); {
		case err != nil:
			m.progress("cordoned: the cluster does not respond")
			return err
		case n.Cordon == nil:
			return finalError{errors.New("the node was uncordoned while the upgrade waited for it")}
		case n.Running == 0:
			return nil
		case time.Now().After(deadline):
			m.notes = append(m.notes, fmt.Sprintf("it was restarted after %v with %d task(s) or workspace(s) still running", f.opt.CordonFor, n.Running))
			return nil
		default:
			m.progress(fmt.Sprintf("cordoned; waiting for %d running task(s) or workspace(s)", n.Running))
			return fmt.Errorf("%d are still running", n.Running)
		}
	})
}

func (f *Fleet) startCordon(ctx context.Context, m *machine, before client.Node) error {
	if before.Cordon != nil {
		return nil
	}
	m.Cordoned = true
	if err := m.do(ctx, "mark", "cordoned"); err != nil {
		return err
	}
	return f.control.do(ctx, "api", "nodes", "cordon", "--reason", upgradeReason, "--", m.nodeID)
}

// reopen undoes vacate.
func (f *Fleet) reopen(ctx context.Context, m *machine) error {
	undo := func(marked *bool, mark string, command ...string) error {
		if !*marked {
			return nil
		}
		if err := cmp.Or(f.control, m).do(ctx, slices.Concat([]string{"api", "nodes"}, command, []string{"--", m.nodeID})...); err != nil {
			return err
		}
		*marked = false
		return m.do(ctx, "unmark", mark)
	}
	undrain := []string{"undrain"}
	if m.Drained {
		n, err := query[client.Node](ctx, cmp.Or(f.control, m), "", "api", "nodes", "get", "--", m.nodeID)
		if err != nil {
			return err
		}
		if n.Window != nil { // the release of a cluster below floorLevel may know neither that nor the flag
			undrain = append(undrain, "--keep-window")
		}
	}
	return errors.Join(undo(&m.Drained, "drained", undrain...), undo(&m.Cordoned, "cordoned", "uncordon"))
}
