package deploy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"holdfast/client"
)

// predecessors returns the nodes that m's host ran before it was reinstalled: those
// that have its address and that no listed host has. Workers behind different NAT
// gateways can share an address, so a worker must also have the same name.
func (f *Fleet) predecessors(m *machine, nodes []client.Node) []client.Node {
	addr := net.JoinHostPort(m.spec.advertised(m.sshIP))
	if i := slices.IndexFunc(nodes, func(n client.Node) bool { return n.ID == m.nodeID }); i >= 0 {
		addr = nodes[i].Addr
	}
	return slices.DeleteFunc(slices.Clone(nodes), func(n client.Node) bool {
		return n.State == "removed" || f.lists(n.ID) || n.Addr != addr || n.Name != m.spec.Name && (n.Role == Worker || !m.isServer())
	})
}

// removePredecessors removes what reinstalled hosts left in the cluster, which would
// count against its quorum and hold up CA rotations and upgrades. It follows the
// joins, so that the new servers can take over the stored files.
func (f *Fleet) removePredecessors(ctx context.Context) error {
	nodes, err := f.control.nodes(ctx)
	if err != nil {
		return f.control.failed(err)
	}
	for _, m := range f.machines {
		for _, old := range f.predecessors(m, nodes) {
			m.actions = append(m.actions, "remove old node "+old.ID)
			if f.opt.DryRun {
				continue
			}
			m.progress("removing the node that it ran before")
			err := poll(ctx, f.opt.HealthTimeout, func() error {
				n, err := query[client.Node](ctx, f.control, "", "api", "nodes", "get", "--", old.ID)
				if err == nil && n.State != "lost" {
					err = errors.New("it still responds")
				}
				return err
			})
			if err == nil {
				err = f.control.do(ctx, "api", "nodes", "remove", "--yes", "--", old.ID)
			}
			if err != nil {
				return m.failed(fmt.Errorf("remove node %s, which also has the address %s: %w", old.ID, old.Addr, err))
			}
		}
	}
	return nil
}
