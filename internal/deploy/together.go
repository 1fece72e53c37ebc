package deploy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
)

// This file upgrades a cluster below floorLevel, whose nodes cannot run beside the new binary. It stops
// all of them, replaces the binary and starts them. Nothing can be rolled back once a new leader has
// raised the level. Two marks on the servers let a later run go on: see facts.Paused and facts.Halting.

// floorLevel is the feature level of the previous release, from which nodes are upgraded one at a time.
const floorLevel = 14

// upgradesTogether reports whether the upgrade must stop the whole cluster, or has begun to.
func (f *Fleet) upgradesTogether() bool {
	if slices.ContainsFunc(f.machines, func(m *machine) bool { return m.Paused != nil || m.Halting }) {
		return true
	}
	return f.control != nil && f.level < floorLevel && len(f.where((*machine).outdated)) > 0
}

func (f *Fleet) upgradeTogether(ctx context.Context) error {
	halting := slices.ContainsFunc(f.machines, func(m *machine) bool { return m.Halting })
	outdated := f.where((*machine).outdated)
	oldClusterServes := !halting && len(outdated) > 0
	if err := f.planTogether(ctx); err != nil {
		return err
	}
	var nodes []client.Node
	if oldClusterServes {
		var err error
		if nodes, err = f.confirmTogether(ctx); err != nil {
			return err
		}
	}
	if f.opt.DryRun {
		return nil
	}
	if err := f.prepareHosts(ctx); err != nil {
		return err
	}
	if err := f.each(outdated, func(m *machine) error { return m.stageBinary(ctx, string(m.Config)) }); err != nil {
		return err
	}
	if oldClusterServes {
		if err := f.pause(ctx, nodes); err != nil {
			return errors.Join(err, f.unpauseAfterFailure(ctx), errors.New("no node was stopped"))
		}
		if err := f.markServers(ctx, "mark", "halting"); err != nil {
			return err
		}
	}
	if err := f.replaceBinaries(ctx, outdated); err != nil {
		return err
	}
	if err := f.startTogether(ctx, nodes); err != nil {
		return fmt.Errorf("%w\nThis upgrade cannot be rolled back. Repair the cause, and run it again", err)
	}
	if err := f.unpause(ctx); err != nil {
		return err
	}
	return f.finishUpgrade(ctx)
}

// planTogether refuses what the hosts alone show to be impossible.
func (f *Fleet) planTogether(ctx context.Context) error {
	if f.opt.KeepWork || f.opt.CordonFor > 0 || f.opt.DrainTimeout > 0 {
		return fmt.Errorf("the cluster is below feature level %d, so all its nodes must stop together: leave out --keep-work, --cordon and --drain-timeout", floorLevel)
	}
	return f.each(f.machines, func(m *machine) error {
		if m.nodeID == "" {
			return errors.New("it has no node: run 'holdfast deploy up' after the upgrade, and leave this host out until then")
		}
		if m.Held {
			return fmt.Errorf("%s/hold-feature-level holds the feature level, but this upgrade cannot be undone: make a backup, and delete that file", m.dataDir())
		}
		m.actions = []string{"finish upgrade"}
		if m.outdated() {
			if err := m.requireUnattendedStart(ctx); err != nil {
				return err
			}
			m.actions = []string{"stop with all others", "upgrade"}
		}
		m.planClient()
		m.planE2fsprogs()
		return m.requireBinary()
	})
}

// confirmTogether asks before any work ends, and returns the cluster's nodes.
func (f *Fleet) confirmTogether(ctx context.Context) ([]client.Node, error) {
	if f.control == nil {
		return nil, errors.New("no listed server responds: run 'holdfast deploy up' first")
	}
	if _, err := f.awaitCluster(ctx, func(client.ClusterStatus) error { return nil }); err != nil {
		return nil, err
	}
	nodes, err := f.control.nodes(ctx)
	if err != nil {
		return nil, f.control.failed(err)
	}
	var unlisted []string
	for _, n := range nodes {
		if !f.lists(n.ID) && n.State != "removed" && n.State != "lost" {
			unlisted = append(unlisted, n.Name)
		}
	}
	if len(unlisted) > 0 {
		return nil, fmt.Errorf("the cluster is below feature level %d, so all its nodes must stop together: list the hosts of %s too, or stop those nodes and upgrade them by hand", floorLevel, some(unlisted))
	}
	running, err := f.runningWorkspaces(ctx)
	if err != nil {
		return nil, err
	}
	cost := describeCost(f.level, nodes, running)
	if f.opt.DryRun {
		f.control.notes = append(f.control.notes, cost)
		return nodes, nil
	}
	return nodes, f.opt.Confirm(cost + " Go on?")
}

// describeCost says what stopping the whole cluster ends.
func describeCost(level int, nodes []client.Node, workspaces []client.Workspace) string {
	tasks := -len(workspaces) // a node counts these too
	for _, n := range nodes {
		tasks += n.Running
	}
	var native, gvisor []string
	for _, w := range workspaces {
		if w.Runtime == "" {
			native = append(native, w.Namespace+"/"+w.Name)
		} else {
			gvisor = append(gvisor, w.Namespace+"/"+w.Name)
		}
	}
	text := fmt.Sprintf("The cluster is at feature level %d, so all its nodes must stop together. That cannot be rolled back, so make a backup first.", level)
	if tasks > 0 {
		text += fmt.Sprintf(" %d running task(s) end unless they finish while their node stops, and then run again, or fail if they must not run twice.", tasks)
	}
	if len(native) > 0 {
		text += fmt.Sprintf(" %d workspace(s) keep their files, but lose their processes: %s.", len(native), some(native))
	}
	if len(gvisor) > 0 {
		text += fmt.Sprintf(" %d workspace(s) on gVisor keep their processes, but lose their connections: %s.", len(gvisor), some(gvisor))
	}
	if tasks <= 0 && len(workspaces) == 0 {
		text += " No work is running."
	}
	return text
}

// some lists the first few names.
func some(names []string) string {
	const shown = 10
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

func (f *Fleet) markServers(ctx context.Context, action ...string) error {
	return f.each(f.where((*machine).isServer), func(m *machine) error { return m.do(ctx, action...) })
}

// replaceBinaries stops every outdated node before it changes any.
func (f *Fleet) replaceBinaries(ctx context.Context, outdated []*machine) error {
	f.control = nil
	for _, role := range []string{Worker, Server} { // workers need the servers to report results
		err := f.each(f.where(func(m *machine) bool { return m.outdated() && m.spec.Role == role }), func(m *machine) error {
			m.progress("stopping")
			defer m.progress("stopped")
			return m.do(ctx, "down")
		})
		if err != nil {
			return err
		}
	}
	return f.each(outdated, func(m *machine) error {
		if err := m.installGVisor(ctx); err != nil {
			return err
		}
		m.CanRollBack, m.Installed = true, m.binary.checksum
		return m.do(ctx, "replace")
	})
}

// startTogether returns once every node is healthy. before has the nodes' earlier records, if this run has read them.
func (f *Fleet) startTogether(ctx context.Context, before []client.Node) error {
	for _, role := range []string{Worker, Server} { // a worker may have results to report before its tasks are given away
		err := f.each(f.where(func(m *machine) bool { return m.spec.Role == role }), func(m *machine) error {
			m.progress("starting with the new binary")
			return m.do(ctx, "start")
		})
		if err != nil {
			return err
		}
	}
	if err := f.each(f.where((*machine).isServer), func(m *machine) error { return f.awaitFloor(ctx, m) }); err != nil {
		return err
	}
	if err := f.markServers(ctx, "unmark", "halting"); err != nil {
		return err
	}
	for _, m := range f.machines {
		m.Halting = false
	}
	if err := f.awaitControl(ctx); err != nil {
		return err
	}
	return f.each(f.machines, func(m *machine) error {
		var earlier client.Node
		if i := slices.IndexFunc(before, func(n client.Node) bool { return n.ID == m.nodeID }); i >= 0 {
			earlier = before[i]
		}
		return f.awaitHealthy(ctx, m, earlier, steadyTime)
	})
}

// awaitFloor waits until a server that has just started serves.
func (f *Fleet) awaitFloor(ctx context.Context, m *machine) error {
	m.progress("waiting for the cluster")
	err := poll(ctx, f.opt.HealthTimeout, func() (err error) {
		if m.PID, err = query[int](ctx, m, "", "pid"); err != nil {
			return err
		}
		if m.PID == 0 {
			return finalError{errors.New("the node exited")}
		}
		status, err := m.cluster(ctx)
		if err == nil && status.FeatureLevel < floorLevel {
			return fmt.Errorf("the cluster is still at feature level %d", status.FeatureLevel)
		}
		return err
	})
	if err != nil {
		log, _ := m.output(ctx, "", "log")
		return fmt.Errorf("%w\n%s", err, log)
	}
	return nil
}
