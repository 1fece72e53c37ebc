package deploy

import (
	"context"
	"errors"
	"slices"

	"holdfast/client"
)

// Down stops the nodes. With purge it also deletes their data, binary and unit.
// If that ends a cluster that was running, it returns the cluster's CA pin.
func (f *Fleet) Down(ctx context.Context, purge bool) (destroyed string, err error) {
	if purge && f.control != nil {
		status, err := f.control.cluster(ctx)
		if err != nil {
			return "", f.control.failed(err)
		}
		if slices.ContainsFunc(status.Members, func(m client.Member) bool { return !f.lists(m.ID) }) {
			return "", errors.New("purging only some servers could cost the cluster its quorum and its stored files: list all of them, or first run 'holdfast nodes remove' for these")
		}
		destroyed = status.CAPin
	} else if purge && !f.opt.AcceptDataLoss {
		if err := f.checkStoppedPurge(ctx); err != nil {
			return "", err
		}
	}
	for _, m := range f.machines {
		if m.PID != 0 {
			m.actions = append(m.actions, "stop")
		}
		if purge {
			m.actions = append(m.actions, "purge")
		}
	}
	if f.opt.DryRun {
		return "", nil
	}
	if err := f.each(f.departed, func(m *machine) error { return m.do(ctx, "down") }); err != nil {
		return "", err
	}
	wholeCluster := f.control != nil
	f.control = nil
	for _, role := range []string{Worker, Server} { // workers need the servers to report results
		err := f.each(f.where(func(m *machine) bool { return m.spec.Role == role }), func(m *machine) error {
			m.progress("stopping")
			defer m.progress("stopped")
			m.PID = 0
			return m.do(ctx, "down")
		})
		if err != nil {
			return "", err
		}
	}
	if !purge {
		return "", nil
	}
	if !wholeCluster && !f.opt.AcceptDataLoss {
		if err := f.checkUnsavedWorkspaces(ctx); err != nil {
			return "", err
		}
	}
	return destroyed, f.each(slices.Concat(f.machines, f.departed), func(m *machine) error {
		m.facts, m.nodeID = facts{}, ""
		return m.do(ctx, "purge")
	})
}
