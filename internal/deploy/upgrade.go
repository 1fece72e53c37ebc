package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"holdfast/client"
)

// steadyTime exceeds the default lease, so that a node that hangs is seen as lost.
const steadyTime = 5 * time.Second

// Upgrade replaces the binary on one node at a time, and rolls all of them back
// if one fails its health check. The feature level is held until the end, because
// the previous binaries may not run at a higher one. A cluster below floorLevel is stopped as a whole instead.
func (f *Fleet) Upgrade(ctx context.Context) error {
	if len(f.where((*machine).isServer)) == 0 {
		return errNoServer
	}
	if f.upgradesTogether() {
		return f.upgradeTogether(ctx)
	}
	if err := f.planUpgrade(ctx); err != nil {
		return err
	}
	if err := f.planKeepWork(ctx); err != nil || f.opt.DryRun {
		return err
	}
	if err := f.prepareHosts(ctx); err != nil {
		return err
	}
	if err := f.resume(ctx); err != nil {
		return err
	}
	err := f.each(f.where((*machine).outdated), func(m *machine) error {
		defer m.progress("waiting for its turn")
		if f.opt.KeepWork { // if it is replaced, it goes on with its own gVisor
			return m.stageBinary(ctx, string(m.Config))
		}
		return m.stage(ctx, string(m.Config))
	})
	if err != nil {
		return err
	}
	for {
		candidates, err := f.nextToRestart(ctx)
		if err != nil {
			return err
		}
		if len(candidates) == 0 {
			break
		}
		m, before, level, err := f.vacateNext(ctx, candidates)
		if err != nil {
			return err
		}
		if err := m.installGVisor(ctx); err != nil {
			return m.failed(err)
		}
		m.progress("restarting with the new binary")
		m.CanRollBack, m.Installed = true, m.binary.checksum
		if err := f.restart(ctx, m, before, "upgrade", strconv.Itoa(level)); err != nil {
			return f.rollBack(ctx, m, err)
		}
	}
	// Earlier nodes may have failed while later ones were draining.
	for _, m := range f.where(func(m *machine) bool { return m.CanRollBack }) {
		if err := f.awaitHealthy(ctx, m, client.Node{}, 0); err != nil {
			return f.rollBack(ctx, m, err)
		}
	}
	return f.finishUpgrade(ctx)
}

func (f *Fleet) prepareHosts(ctx context.Context) error {
	if err := f.each(f.machines, func(m *machine) error { return m.exemptFromRestarts(ctx) }); err != nil {
		return err
	}
	return f.each(f.machines, func(m *machine) error { return m.bringE2fsprogs(ctx) })
}

// finishUpgrade runs once all nodes are healthy with the new binary.
func (f *Fleet) finishUpgrade(ctx context.Context) error {
	if err := f.commit(ctx); err != nil {
		return err
	}
	return f.each(f.where((*machine).lacksClient), func(m *machine) error {
		if err := m.bringClient(ctx); err != nil {
			return err
		}
		m.progress("upgraded")
		return nil
	})
}

func (f *Fleet) planUpgrade(ctx context.Context) error {
	vacate := "drain"
	if f.opt.CordonFor > 0 {
		vacate = "cordon"
	}
	return f.each(f.machines, func(m *machine) error {
		switch {
		case m.nodeID == "" || m.PID == 0 && !m.Unverified && !m.CanRollBack:
			return errors.New("no node is running: run 'holdfast deploy up' first")
		case m.outdated():
			if err := m.requireUnattendedStart(ctx); err != nil {
				return err
			}
			m.actions = []string{vacate, "upgrade"}
		case m.upgrading():
			m.actions = []string{"finish upgrade"}
		}
		m.planClient()
		m.planE2fsprogs()
		return m.requireBinary()
	})
}

func (m *machine) requireUnattendedStart(ctx context.Context) error {
	if err := m.do(ctx, "unseal"); err != nil {
		return fmt.Errorf("its data directory is sealed, and the node could not start again unattended: %w\n"+
			"No node was stopped. Set unseal_file in its config.yaml or give its unit the holdfast-seal credential, or upgrade it by hand", err)
	}
	return nil
}

// resume puts the node at which an earlier run was interrupted back into service.
func (f *Fleet) resume(ctx context.Context) error {
	for _, role := range []string{Server, Worker} {
		for _, m := range f.where(func(m *machine) bool { return m.spec.Role == role && (m.Unverified || m.PID == 0) }) {
			if err := f.restart(ctx, m, client.Node{}, "start"); err != nil {
				return f.rollBack(ctx, m, err)
			}
		}
		if err := f.awaitControl(ctx); err != nil {
			return err
		}
	}
	return f.each(f.where((*machine).current), func(m *machine) error { return f.reopen(ctx, m) })
}

// vacateNext picks a candidate, the leader last, and makes it safe to restart.
// It also returns the node's record and the cluster's feature level.
func (f *Fleet) vacateNext(ctx context.Context, candidates []*machine) (m *machine, before client.Node, level int, err error) {
	status, err := f.awaitCluster(ctx, votersHealthy)
	if err != nil {
		return nil, before, 0, err
	}
	m = leaderLast(candidates, status.Leader)
	if before, err = f.vacate(ctx, m); err == nil {
		status, err = f.awaitLeader(ctx, f.opt.HealthTimeout+stallShows, votersStayHealthy()) // draining may have taken hours
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		return nil, before, 0, m.failed(errors.Join(err, f.reopen(ctx, m)))
	}
	return m, before, status.FeatureLevel, nil // a leader hands over when it is stopped
}

func leaderLast(candidates []*machine, leader string) *machine {
	return candidates[max(0, slices.IndexFunc(candidates, func(m *machine) bool { return m.nodeID != leader }))]
}

// restart runs an action that starts the node, and returns it to service once it is healthy.
func (f *Fleet) restart(ctx context.Context, m *machine, before client.Node, action ...string) error {
	if err := m.do(ctx, action...); err != nil {
		return err
	}
	if err := f.awaitHealthy(ctx, m, before, steadyTime); err != nil {
		return err
	}
	m.Unverified = false
	if err := m.do(ctx, "unmark", "unverified"); err != nil {
		return err
	}
	return f.reopen(ctx, m)
}

// rollBack restores the previous binaries, starting with the node that failed. It always returns an error.
func (f *Fleet) rollBack(ctx context.Context, m *machine, cause error) error {
	if cause = m.failed(cause); ctx.Err() != nil {
		return cause
	}
	for {
		m.progress("rolling back")
		m.CanRollBack = false
		removed, err := f.removeSuccessor(ctx, m)
		if err == nil && !removed {
			err = f.restart(ctx, m, client.Node{}, "rollback") // the old binary may never have run tasks
		}
		err = m.failed(err)
		if err == nil {
			m.progress("rolled back")
			rest := f.where(func(m *machine) bool { return m.CanRollBack })
			if len(rest) == 0 {
				return fmt.Errorf("%w\nThe upgrade was rolled back", cause)
			}
			f.control = cmp.Or(f.control, m)
			m, _, _, err = f.vacateNext(ctx, rest)
		}
		if err != nil {
			return fmt.Errorf("%w\nThe rollback stopped: %w\nRepair that host, then upgrade again with either binary", cause, err)
		}
	}
}

// commit deletes the previous binaries, and only then lets the feature level rise.
func (f *Fleet) commit(ctx context.Context) error {
	changed := f.where((*machine).upgrading)
	for _, action := range []string{"commit", "release"} {
		if err := f.each(changed, func(m *machine) error { return m.do(ctx, action) }); err != nil {
			return err
		}
	}
	for _, m := range changed {
		m.CanRollBack, m.Held = false, false
		m.progress("upgraded")
	}
	if err := f.tidyDeparted(ctx); err != nil {
		return err
	}
	target, err := f.reachableLevel(ctx)
	if err != nil {
		return err
	}
	status, err := f.awaitCluster(ctx, func(s client.ClusterStatus) error {
		if s.FeatureLevel < target {
			return fmt.Errorf("all nodes are upgraded, but the feature level is %d instead of %d", s.FeatureLevel, target)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return f.storePins(ctx, status.FeatureLevel)
}

// reachableLevel is the highest feature level that the new binary and all unlisted or retiring nodes support.
func (f *Fleet) reachableLevel(ctx context.Context) (int, error) {
	version, err := query[struct {
		Level int `json:"feature_level"`
	}](ctx, f.control, "", "api", "version")
	if err != nil {
		return 0, err
	}
	nodes, err := f.control.nodes(ctx)
	for _, n := range nodes {
		keepsItsBinary := !f.lists(n.ID) || n.ReplacedBy != "" && n.Role == Worker
		if n.State != "removed" && keepsItsBinary {
			version.Level = min(version.Level, n.FeatureLevel)
		}
	}
	return version.Level, err
}

func (f *Fleet) lists(nodeID string) bool {
	return slices.ContainsFunc(f.machines, func(m *machine) bool { return m.nodeID == nodeID })
}
