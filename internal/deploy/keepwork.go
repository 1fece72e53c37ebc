package deploy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	"holdfast/client"
	"holdfast/internal/textfile"
)

// This file is what Options.KeepWork adds to an upgrade: a busy node gets a successor with the new binary instead of a restart.

// planKeepWork refuses, before anything has changed, a busy node that cannot be replaced.
func (f *Fleet) planKeepWork(ctx context.Context) error {
	if !f.opt.KeepWork || f.control == nil { // an interrupted upgrade may have left no server running
		return nil
	}
	nodes, err := f.control.nodes(ctx)
	if err != nil {
		return f.control.failed(err)
	}
	return f.each(f.where((*machine).outdated), func(m *machine) error {
		m.actions = slices.DeleteFunc(m.actions, func(action string) bool { return action == "drain" })
		busy := slices.ContainsFunc(nodes, func(n client.Node) bool { return n.ID == m.nodeID && isBusy(n) })
		if !busy || m.successor != nil {
			return nil
		}
		m.planReplacement()
		_, err := m.successorConfig(2, "")
		return err
	})
}

func isBusy(n client.Node) bool { return n.Running > 0 || n.UsedCPUMillis > 0 || n.UsedMemoryBytes > 0 }

func (m *machine) planReplacement() {
	if !m.isServer() {
		m.actions = slices.DeleteFunc(m.actions, func(action string) bool { return action == "upgrade" })
	}
	if !slices.Contains(m.actions, "replace") {
		m.actions = slices.Insert(m.actions, 0, "replace")
	}
}

// successorConfig returns the config.yaml of a node's successor, which offers the same, or why it can have none.
func (m *machine) successorConfig(generation int, name string) (string, error) {
	config, err := m.parsedConfig()
	if err != nil {
		return "", err
	}
	sandbox, _ := config["sandbox"].(map[string]any)
	edited := m.Systemd && m.Unit != "" && m.Unit != newBinary([]byte(m.unit())).checksum && !slices.Contains(releasedUnits, m.Unit)
	const otherwise = "; replace it by hand, or wait until it is idle"
	switch {
	case m.predecessor != nil && m.predecessor.isFinishing():
		return "", errors.New("it is busy, and the worker that it replaced has not left yet: see 'holdfast cluster status'")
	case m.Sealed:
		return "", errors.New("it is busy, and a successor would lack its seal" + otherwise)
	case sandbox["uid_base"] != nil:
		return "", errors.New("it is busy, and a successor would need another sandbox.uid_base" + otherwise)
	case m.generation == 0 && (edited || m.HasDropIns) && !m.HasGenerationDropIns:
		return "", errors.New("it is busy, and a successor would lack the changes to its systemd unit: repeat them with 'systemctl edit holdfast-worker@'")
	}
	// Two generations use the two ports after that of a separate worker in turn.
	first := m.firstOnHost()
	_, firstPort := first.spec.advertised(first.sshIP)
	port, err := strconv.Atoi(firstPort)
	port += 2 + generation%2
	if err != nil || port > 65535 {
		return "", fmt.Errorf("its successor needs the three ports after %q", firstPort)
	}
	for _, key := range []string{"listen", "advertise"} {
		if address, given := config[key].(string); given && address != "" {
			host, _, _ := net.SplitHostPort(address) // the node has validated it
			config[key] = net.JoinHostPort(host, strconv.Itoa(port))
		}
	}
	config["name"] = name
	for _, key := range []string{"data", "cgroup", "join", "unseal_file"} { // these belong to one node
		delete(config, key)
	}
	if log, has := config["log"].(map[string]any); has && log["file"] != nil {
		log["file"] = fmt.Sprintf("/var/log/holdfast-worker-%d.node.log", generation)
	}
	text, err := textfile.Marshal(config)
	return string(text), err
}

// nextToRestart replaces busy nodes until it finds an idle one, which it cordons. It returns the candidates for
// a restart: that node, or else the servers that have yet to finish their work.
func (f *Fleet) nextToRestart(ctx context.Context) ([]*machine, error) {
	for {
		candidates := f.where(func(m *machine) bool { return m.outdated() && m.successor == nil })
		if !f.opt.KeepWork || len(candidates) == 0 {
			return f.where((*machine).outdated), nil
		}
		status, err := f.awaitCluster(ctx, votersHealthy)
		if err != nil {
			return nil, err
		}
		m := leaderLast(candidates, status.Leader)
		before, err := f.cordonedRecord(ctx, m)
		if err != nil {
			return nil, m.failed(err)
		}
		if !isBusy(before) {
			m.actions = slices.DeleteFunc(m.actions, func(action string) bool { return action == "replace" || action == "upgrade" })
			m.actions = append(m.actions, "upgrade")
			return []*machine{m}, nil
		}
		if err := f.reopen(ctx, m); err != nil { // or its successor would inherit the cordon
			return nil, m.failed(err)
		}
		if err := f.replace(ctx, m, before, status.FeatureLevel); err != nil {
			return nil, err
		}
	}
}

// cordonedRecord returns a node's record from after its cordon, so that an idle one stays idle.
func (f *Fleet) cordonedRecord(ctx context.Context, m *machine) (client.Node, error) {
	before, err := f.node(ctx, m)
	if err == nil {
		err = f.startCordon(ctx, m, before)
	}
	if err != nil {
		return before, err
	}
	return f.node(ctx, m)
}

// awaitIdle is vacate for KeepWork. It ends nothing, however long that takes.
func (f *Fleet) awaitIdle(ctx context.Context, m *machine, before client.Node) error {
	if err := f.startCordon(ctx, m, before); err != nil {
		return err
	}
	return poll(ctx, f.opt.DrainTimeout, func() error {
		n, err := f.node(ctx, m)
		if err == nil && isBusy(n) {
			m.progress(fmt.Sprintf("waiting for %d running task(s) or workspace(s)", n.Running))
			return fmt.Errorf("%d task(s) or workspace(s) are still running: run this again when they have ended", n.Running)
		}
		return err
	})
}

// replace starts a successor. If that fails its health check, the upgrade is rolled back.
func (f *Fleet) replace(ctx context.Context, old *machine, before client.Node, level int) error {
	old.planReplacement()
	old.progress("starting its successor")
	m, err := f.joinSuccessor(ctx, old, before, level)
	if err != nil {
		return old.failed(err)
	}
	f.addToHost(m)
	old.successor, m.predecessor = m, old
	m.actions = []string{"install", "join", "start"}
	if err := f.restart(ctx, m, before, "start"); err != nil {
		return f.rollBack(ctx, m, err)
	}
	return nil
}

// joinSuccessor leaves the same traces on the host as an upgrade in place, so that an interrupted run can resume.
func (f *Fleet) joinSuccessor(ctx context.Context, old *machine, before client.Node, level int) (*machine, error) {
	first := old.firstOnHost()
	m := f.newGeneration(first, slices.Max(append(first.Generations, 1))+1)
	name := before.Name
	if old.isServer() {
		name += "-worker"
	}
	config, err := old.successorConfig(m.generation, name)
	if err != nil {
		return nil, err
	}
	if err := f.removeUnstarted(ctx, before.ReplacedBy); err != nil {
		return nil, err
	}
	for _, step := range []func() error{
		func() error { return m.do(ctx, "clean") }, // what an interrupted join has left
		func() error { return f.inspect(ctx, m) },
		func() error { return m.stage(ctx, config) },
		func() error { return m.do(ctx, "install") },
		func() error { return m.send(ctx, "config", config) },
		func() error { return m.do(ctx, "succeed", strconv.Itoa(level), old.binaryPath()) },
		func() error { return m.exemptFromRestarts(ctx) },
		func() error { return m.installUnit(ctx) },
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	token, err := f.createToken(ctx, "--role", "worker", "--ttl", "10m", "--replaces", old.nodeID)
	if err != nil {
		return nil, err
	}
	if _, err := query[created](ctx, m, token+"\n", "join"); err != nil {
		return nil, err
	}
	first.Generations = append(first.Generations, m.generation)
	return m, f.inspect(ctx, m)
}

// removeUnstarted removes a successor whose join was interrupted. The ID may be empty.
func (f *Fleet) removeUnstarted(ctx context.Context, id string) error {
	if id == "" {
		return nil
	}
	n, err := query[client.Node](ctx, f.control, "", "api", "nodes", "get", "--", id)
	if err != nil || n.Version != "" { // then the token is refused, with the reason
		return err
	}
	return f.control.do(ctx, "api", "nodes", "remove", "--yes", "--", id)
}

// removeSuccessor gives a host back to a node's predecessor. It reports false if that has left already.
func (f *Fleet) removeSuccessor(ctx context.Context, m *machine) (removed bool, _ error) {
	if m.predecessor == nil || !m.Succeeding {
		return false, nil
	}
	if err := m.do(ctx, "down"); err != nil { // from now on the predecessor cannot leave
		return false, err
	}
	if old, err := f.node(ctx, m.predecessor); err != nil || old.State == "removed" {
		return false, err
	}
	err := poll(ctx, f.opt.HealthTimeout, func() error { return f.control.do(ctx, "api", "nodes", "remove", "--yes", "--", m.nodeID) })
	if err != nil {
		return false, err
	}
	m.predecessor.successor = nil
	f.machines = slices.DeleteFunc(f.machines, func(other *machine) bool { return other == m })
	return true, m.do(ctx, "clean")
}
