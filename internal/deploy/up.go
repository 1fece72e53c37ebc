package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"holdfast/client"
)

const maxClockOffset = 5 * time.Minute // beyond it, new certificates are not yet valid

var errNoServer = errors.New("no server is listed: include at least one server of the cluster")

// Access is what a client needs to reach the cluster.
type Access struct {
	Addrs    []string
	CAPin    string
	NewToken func() (string, error) // returns an admin token; call it only if one is needed
}

// created is the output of init and join.
type created struct {
	ClusterID  string `json:"cluster_id"`
	NodeID     string `json:"node_id"`
	CAPin      string `json:"ca_pin"`
	AdminToken string `json:"admin_token"`
}

// Up starts stopped nodes and makes a node of every other host. It calls save
// as soon as the cluster exists, and again when all hosts have joined.
func (f *Fleet) Up(ctx context.Context, save func(Access) error) error {
	if err := f.planUp(); err != nil || f.opt.DryRun && f.control == nil {
		return err
	}
	if f.opt.DryRun {
		if status, err := f.control.cluster(ctx); err != nil || status.Leader == "" {
			return nil // the report says so
		}
		return f.removePredecessors(ctx)
	}
	if err := f.each(f.machines, func(m *machine) error { return m.bringE2fsprogs(ctx) }); err != nil {
		return err
	}
	// A stopped cluster starts first, so that its pins apply before anything is uploaded.
	if err := f.start(ctx, f.where(func(m *machine) bool { return m.nodeID != "" && m.PID == 0 })); err != nil {
		return err
	}
	if err := f.each(f.machines, func(m *machine) error { return m.exemptFromRestarts(ctx) }); err != nil {
		return err
	}
	if err := f.tidyDeparted(ctx); err != nil {
		return err
	}
	unjoined := func(m *machine) bool { return m.nodeID == "" }
	if err := f.each(f.where(unjoined), func(m *machine) error { return m.install(ctx) }); err != nil {
		return err
	}
	if f.clusterID == "" {
		if err := f.createCluster(ctx, save); err != nil {
			return err
		}
	}
	err := f.each(f.where(unjoined), func(m *machine) error { return f.join(ctx, m) })
	if err != nil {
		return err
	}
	if _, err := f.awaitCluster(ctx, func(client.ClusterStatus) error { return nil }); err != nil {
		return err
	}
	if err := f.removePredecessors(ctx); err != nil {
		return err
	}
	status, err := f.awaitCluster(ctx, f.faultTolerant)
	if err != nil {
		return err
	}
	if err := f.storePins(ctx, status.FeatureLevel); err != nil {
		return err
	}
	return save(Access{f.Addrs(), status.CAPin, func() (string, error) { return f.createToken(ctx, "--role", "admin") }})
}

// planUp checks the hosts and records what each needs.
func (f *Fleet) planUp() error {
	servers := f.where(func(m *machine) bool { return m.isServer() && m.clusterID == f.clusterID })
	if len(servers) == 0 {
		return errNoServer
	}
	return f.each(f.machines, func(m *machine) error {
		m.planE2fsprogs()
		if m.nodeID != "" {
			return m.planExisting()
		}
		if offset := (m.clockOffset - servers[0].clockOffset).Abs(); offset > maxClockOffset {
			return fmt.Errorf("its clock differs from that of %s by %v: enable NTP", servers[0].spec.Name, offset.Round(time.Second))
		}
		if err := cmp.Or(f.checkAddress(m), m.requireIdleServer()); err != nil {
			return err
		}
		if !m.current() {
			m.actions = append(m.actions, "install")
		}
		if m == servers[0] {
			m.actions = append(m.actions, "init", "start")
		} else {
			m.actions = append(m.actions, "join", "start")
		}
		return m.requireBinary()
	})
}

func (m *machine) planExisting() error {
	if m.PID == 0 {
		m.actions = append(m.actions, "start")
	}
	if m.binary != nil && m.outdated() {
		m.notes = append(m.notes, "it has another binary; 'holdfast deploy upgrade' replaces it")
	}
	config, err := m.spec.nodeConfig(m.sshIP)
	if config != string(m.Config) && m.generation == 0 { // a successor has a copy of its predecessor's
		m.notes = append(m.notes, "its config.yaml differs from the inventory and was kept")
	}
	return err
}

func (f *Fleet) checkAddress(m *machine) error {
	host, port := m.spec.advertised(m.sshIP)
	for _, other := range f.machines {
		if other.firstOnHost() == m.firstOnHost() {
			continue
		}
		if h, p := other.spec.advertised(other.sshIP); h == host && p == port || net.ParseIP(host).IsLoopback() {
			return fmt.Errorf("%s could not reach it at %s: set advertise in an inventory", other.spec.Name, host)
		}
	}
	return nil
}

func (m *machine) install(ctx context.Context) error {
	config, err := m.spec.nodeConfig(m.sshIP)
	if err != nil {
		return err
	}
	if err := m.stage(ctx, config); err != nil {
		return err
	}
	if !m.current() {
		if err := m.do(ctx, "install"); err != nil {
			return err
		}
	}
	if err := m.bringClient(ctx); err != nil {
		return err
	}
	m.progress("installed")
	return m.send(ctx, "config", config)
}

const installE2fsprogs = "install e2fsprogs"

func (m *machine) planE2fsprogs() {
	if m.LacksE2fsprogs {
		m.actions = append(m.actions, installE2fsprogs)
	}
}

// bringE2fsprogs installs what volumes on disk need. A node runs other tasks without it.
func (m *machine) bringE2fsprogs(ctx context.Context) error {
	if !m.LacksE2fsprogs {
		return nil
	}
	m.progress("installing e2fsprogs")
	if err := m.do(ctx, "e2fsprogs"); err != nil {
		m.actions = slices.DeleteFunc(m.actions, func(action string) bool { return action == installE2fsprogs })
		m.notes = append(m.notes, fmt.Sprintf("it has no disks for workspaces and --disk until you install this package: %v", err))
	}
	return ctx.Err()
}

func (m *machine) start(ctx context.Context) error {
	m.progress("starting")
	if err := m.installUnit(ctx); err != nil {
		return err
	}
	return m.do(ctx, "start")
}

func (m *machine) installUnit(ctx context.Context) error {
	if !m.Systemd {
		m.notes = append(m.notes, "without systemd, the node does not restart after a crash or reboot")
		return nil
	}
	return errors.Join(m.send(ctx, "sysctl", sysctlFile), m.send(ctx, "unit", m.unit()))
}

// exemptFromRestarts keeps needrestart from restarting all nodes after a package upgrade.
func (m *machine) exemptFromRestarts(ctx context.Context) error {
	if !m.Systemd {
		return nil
	}
	return m.send(ctx, "needrestart", needrestartFile)
}

// start starts nodes that have joined, and finds a control server if there is a cluster.
func (f *Fleet) start(ctx context.Context, stopped []*machine) error {
	// All start before any is awaited, because health needs a quorum.
	if err := f.each(stopped, func(m *machine) error { return m.start(ctx) }); err != nil {
		return err
	}
	await := func(role string) error {
		some := f.where(func(m *machine) bool { return m.spec.Role == role && slices.Contains(stopped, m) })
		return f.each(some, func(m *machine) error { return f.awaitHealthy(ctx, m, client.Node{}, 0) })
	}
	if err := await(Server); err != nil || f.clusterID == "" {
		return err
	}
	if err := f.awaitControl(ctx); err != nil {
		return err
	}
	return await(Worker)
}

func (f *Fleet) awaitControl(ctx context.Context) error {
	if f.control != nil {
		return nil
	}
	return poll(ctx, f.opt.HealthTimeout, func() error {
		if err := f.findControl(ctx); err != nil {
			return finalError{err}
		}
		if f.control == nil {
			return errors.New("no listed server responds: see 'holdfast deploy status'")
		}
		return nil
	})
}

func (f *Fleet) createCluster(ctx context.Context, save func(Access) error) error {
	first := f.where((*machine).isServer)[0]
	first.progress("creating the cluster")
	c, err := query[created](ctx, first, "", "init")
	if err != nil {
		return first.failed(err)
	}
	first.nodeID, f.clusterID = c.NodeID, c.ClusterID
	if err := save(Access{f.Addrs(), c.CAPin, func() (string, error) { return c.AdminToken, nil }}); err != nil {
		return err
	}
	return f.start(ctx, []*machine{first})
}

func (f *Fleet) join(ctx context.Context, m *machine) error {
	m.progress("joining")
	role := "worker"
	if m.isServer() {
		role = "node"
	}
	token, err := f.createToken(ctx, "--role", role, "--ttl", "10m", "--uses", "1")
	if err != nil {
		return err
	}
	c, err := query[created](ctx, m, token+"\n", "join")
	if err != nil {
		return err
	}
	m.nodeID = c.NodeID
	if err := m.start(ctx); err != nil {
		return err
	}
	return f.awaitHealthy(ctx, m, client.Node{}, 0)
}

func (f *Fleet) createToken(ctx context.Context, flags ...string) (string, error) {
	t, err := query[client.NewToken](ctx, f.control, "", append([]string{"api", "token", "create", "--name", "deploy"}, flags...)...)
	return t.Secret, err
}

// faultTolerant fails while three or more servers are not yet voters.
func (f *Fleet) faultTolerant(s client.ClusterStatus) error {
	if len(f.where((*machine).isServer)) >= 3 && s.Tolerates == 0 && fmt.Sprint(f.control.spec.Config["voters"]) != "1" {
		f.control.progress("waiting for the other servers to become voters")
		return errors.New("too few servers are healthy voters: see 'holdfast cluster status'")
	}
	return nil
}

// Addrs returns the addresses at which this machine can expect to reach the servers.
func (f *Fleet) Addrs() (addrs []string) {
	for _, m := range f.where((*machine).isServer) {
		host, port := m.spec.advertised(m.sshIP)
		// Behind NAT, the SSH name is reachable and the advertised address is not.
		if name := m.ssh.DirectName(); name != "" && m.spec.Advertise == "" && host == m.sshIP {
			host = name
		}
		addrs = append(addrs, net.JoinHostPort(host, port))
	}
	return addrs
}
