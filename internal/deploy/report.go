package deploy

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"holdfast/client"
)

const electionTimeout = 3 * time.Second // twice the longest failover

// Report is the state of the hosts after a run.
type Report struct {
	ClusterID    string       `json:"cluster_id,omitempty"`
	FeatureLevel int          `json:"feature_level,omitempty"`
	DryRun       bool         `json:"dry_run,omitempty"`
	Hosts        []HostReport `json:"hosts"`
}

// HostReport describes one host.
type HostReport struct {
	Name    string   `json:"name"`
	Host    string   `json:"host"`
	Role    string   `json:"role"`
	State   string   `json:"state"` // a node state, or retiring, replaced, unreachable, absent, stopped, unknown or no-tasks
	NodeID  string   `json:"node_id,omitempty"`
	Version string   `json:"version,omitempty"`
	Running int      `json:"running"`
	Actions []string `json:"actions,omitempty"` // done or, in a dry run, planned
	Notes   []string `json:"notes,omitempty"`
}

// Healthy reports whether every host has a working node.
func (r Report) Healthy() bool {
	return !slices.ContainsFunc(r.Hosts, func(h HostReport) bool {
		return !slices.Contains([]string{"ready", "cordoned", "draining", "retiring", "replaced"}, h.State)
	})
}

// Report combines what was seen on the hosts with the cluster's view of them.
func (f *Fleet) Report(ctx context.Context) Report {
	r := Report{ClusterID: f.clusterID, DryRun: f.opt.DryRun}
	nodes := map[string]client.Node{}
	if f.control != nil {
		var list []client.Node
		// Listing the nodes without a leader would retry for a minute.
		status, err := f.awaitLeader(ctx, electionTimeout, func(client.ClusterStatus) error { return nil })
		if r.FeatureLevel = status.FeatureLevel; err == nil {
			list, err = f.registeredNodes(ctx)
		}
		if err != nil {
			f.control.notes = append(f.control.notes, err.Error())
		}
		for _, n := range list {
			nodes[n.ID] = n
		}
	}
	f.noteDeparted()
	for _, m := range f.machines {
		if f.control == nil && m.nodeID != "" && m.PID != 0 {
			m.notes = append(m.notes, "its process is running, but no listed server responds: list one to see its state")
		}
		r.Hosts = append(r.Hosts, m.report(nodes[m.nodeID]))
	}
	return r
}

// registerTimeout bounds the wait for a node that this run has started to register.
const registerTimeout = 10 * time.Second

// registeredNodes lists the nodes. Until a restarted node registers, the cluster has the
// record of its shutdown, which says that it takes no tasks, and whose lease may run out.
func (f *Fleet) registeredNodes(ctx context.Context) (list []client.Node, err error) {
	_ = poll(ctx, registerTimeout, func() error { // after the timeout, the report gives the reason
		list, err = f.control.nodes(ctx)
		for _, m := range f.machines {
			i := slices.IndexFunc(list, func(n client.Node) bool { return n.ID == m.nodeID })
			if i < 0 || len(m.actions) == 0 || f.opt.DryRun {
				continue
			}
			if state := m.report(list[i]).State; state == "no-tasks" || state == "lost" {
				return errors.New("the node has not registered")
			}
		}
		return nil
	})
	return list, err
}

func (m *machine) report(n client.Node) HostReport {
	h := HostReport{
		Name: m.spec.Name, Host: m.spec.Host, Role: m.spec.Role, NodeID: m.nodeID,
		Version: n.Version, Running: n.Running, Actions: m.actions, Notes: m.notes,
	}
	switch {
	case m.err != nil:
		h.State, h.Notes = "unreachable", append(h.Notes, m.err.Error())
	case m.nodeID == "":
		h.State = "absent"
	case m.isFinishing() && n.State == "removed":
		h.State = "replaced"
	case m.PID == 0:
		h.State = "stopped"
	case n.ID == "":
		h.State = "unknown"
	case n.NoTasks != "" && !strings.HasSuffix(n.NoTasks, "set to -1"): // unless configured so
		h.State, h.Notes = "no-tasks", append(h.Notes, n.NoTasks)
	case n.State == "ready" && n.CPUMillis == 0 && len(n.Abilities) == 0: // a cluster that has yet to be upgraded may give no reason
		h.State = "no-tasks"
	case n.Retiring && n.State == "cordoned":
		h.State, h.Role = "retiring", n.Role
	default:
		h.State, h.Role = n.State, n.Role
	}
	if m.upgrading() {
		h.Notes = append(h.Notes, "an upgrade is unfinished; run 'holdfast deploy upgrade' again")
	}
	return h
}
