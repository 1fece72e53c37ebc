package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/internal/sshpool"
)

// storesPins reports whether a cluster at a feature level can have pins. One of 0.1.0 is inspected before its upgrade.
func storesPins(level int) bool { return level >= 2 }

// Options control a run.
type Options struct {
	Binaries       Binaries
	AcceptDataLoss bool // purge stopped servers that may hold files which the cluster needs
	DryRun         bool
	Parallel       int
	HealthTimeout  time.Duration
	DrainTimeout   time.Duration               // 0 waits indefinitely
	CordonFor      time.Duration               // if set, cordon a node for at most this long instead of draining it
	KeepWork       bool                        // replace a busy node instead of restarting it
	Progress       func(host, status string)   // called concurrently
	Confirm        func(question string) error // before an upgrade stops the whole cluster
}

// Fleet is a set of hosts. Call Inspect, then at most one of Up, Upgrade and Down, then Report.
type Fleet struct {
	opt       Options
	pool      *sshpool.Pool
	machines  []*machine
	departed  []*machine // workers that have left a host to another node
	clusterID string
	control   *machine // the server that makes API calls; nil if none runs
	level     int      // the cluster's feature level when control was found
}

// New resolves the hosts without connecting.
func New(pool *sshpool.Pool, hosts []Host, opt Options) (*Fleet, error) {
	f := &Fleet{opt: opt, pool: pool}
	names := map[string]bool{}
	for _, h := range hosts {
		conn, err := pool.Host(h.target())
		if err != nil {
			return nil, err
		}
		h.Name = cmp.Or(h.Name, conn.Alias())
		if names[h.Name] {
			return nil, fmt.Errorf("%s is listed twice; if these are different hosts, give each a name in an inventory", h.Name)
		}
		names[h.Name] = true
		f.machines = append(f.machines, &machine{spec: h, ssh: conn, progress: func(s string) { opt.Progress(h.Name, s) }})
	}
	return f, nil
}

// each runs step on all machines in parallel, and returns all their errors.
func (f *Fleet) each(machines []*machine, step func(*machine) error) error {
	var g errgroup.Group
	g.SetLimit(f.opt.Parallel)
	errs := make([]error, len(machines))
	for i, m := range machines {
		g.Go(func() error {
			errs[i] = m.failed(step(m))
			return nil
		})
	}
	return errors.Join(g.Wait(), errors.Join(errs...))
}

func (f *Fleet) where(keep func(*machine) bool) []*machine {
	return slices.DeleteFunc(slices.Clone(f.machines), func(m *machine) bool { return m.err != nil || !keep(m) })
}

// Inspect verifies all hosts and then reads their state. With partial, a host
// that fails is left to the report, unless its key was refused.
func (f *Fleet) Inspect(ctx context.Context, partial bool) error {
	for _, m := range f.machines {
		m.progress("connecting")
	}
	err := f.each(f.machines, func(m *machine) error {
		m.err = m.ssh.Connect(ctx)
		return m.err
	})
	if _, refused := errors.AsType[*sshpool.HostKeyError](err); refused || err != nil && !partial {
		return err
	}
	err = f.each(f.where(func(*machine) bool { return true }), func(m *machine) error { return f.inspect(ctx, m) })
	if err != nil && !partial {
		return err
	}
	if err := f.addSeparateWorkers(ctx); err != nil && !partial {
		return err
	}
	if err := f.addGenerations(ctx); err != nil && !partial {
		return err
	}
	joined := f.where(func(m *machine) bool { return m.nodeID != "" })
	owners := map[string]string{}
	for _, m := range joined {
		if f.clusterID = joined[0].clusterID; m.clusterID != f.clusterID {
			return fmt.Errorf("%s and %s belong to different clusters", joined[0].spec.Name, m.spec.Name)
		}
		if other := owners[m.nodeID]; other != "" {
			return fmt.Errorf("%s and %s have the same node ID: they are one host, or one is a clone", other, m.spec.Name)
		}
		owners[m.nodeID] = m.spec.Name
	}
	if err := f.findControl(ctx); err != nil {
		return err
	}
	return f.linkGenerations(ctx)
}

func (f *Fleet) inspect(ctx context.Context, m *machine) error {
	m.err = m.inspect(ctx)
	m.binary = f.opt.Binaries[m.arch]
	m.progress("inspected")
	return m.err
}

// findControl picks a running server that responds, preferably one that knows the
// leader, and checks all hosts against its pins.
func (f *Fleet) findControl(ctx context.Context) error {
	for _, m := range f.where(func(m *machine) bool { return m.isServer() && m.PID != 0 && !m.Halting }) {
		if status, err := m.cluster(ctx); err == nil {
			if f.control, f.level = m, status.FeatureLevel; status.Leader != "" {
				break
			}
		}
	}
	if f.control == nil || !storesPins(f.level) {
		return ctx.Err()
	}
	list, err := query[client.HostKeyList](ctx, f.control, "", "api", "deploy", "keys", "list", "--stale")
	if err != nil {
		return f.control.failed(err)
	}
	return f.RequirePins(ctx, list.Keys)
}

// RequirePins makes present and future connections match the cluster's pins.
func (f *Fleet) RequirePins(ctx context.Context, keys []client.PinnedHostKey) error {
	pins := make([]sshpool.Pin, len(keys))
	for i, k := range keys {
		key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(k.Key))
		if err != nil {
			return fmt.Errorf("the pinned key of %s: %w", k.Host, err)
		}
		pins[i] = sshpool.Pin{Host: k.Host, Key: key, CA: k.CA}
	}
	return f.pool.Require(ctx, pins)
}

// storePins shares the keys that this run accepted with other operators.
func (f *Fleet) storePins(ctx context.Context, level int) error {
	var lines strings.Builder
	for _, pin := range f.pool.Unpinned() {
		lines.WriteString(pin.String())
	}
	if lines.Len() == 0 || !storesPins(level) {
		return nil
	}
	_, err := f.control.output(ctx, lines.String(), "api", "deploy", "keys", "pin")
	return f.control.failed(err)
}

// ClusterID is empty if no host has a node.
func (f *Fleet) ClusterID() string { return f.clusterID }
