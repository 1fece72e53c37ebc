// Package clusterapi serves the operation of a cluster: its status, nodes, policy, settings,
// certificates, backups, events, grades and dashboard.
package clusterapi

import (
	"context"
	"io"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/api/internal/core"
)

// Backend is what these routes need of api.Backend, which describes the methods.
type Backend interface {
	Cluster(ctx context.Context, hash bool) (*client.ClusterStatus, error)
	Peers() map[fsm.NodeID]Peer
	TransferLeadership(ctx context.Context) error
	RemoveNode(ctx context.Context, id fsm.NodeID) error
	SaveSnapshot(ctx context.Context, w io.Writer) error
	RestoreSnapshot(ctx context.Context, r io.Reader) error
}

// LossyRemover is a Backend whose RemoveNode guards stored files.
type LossyRemover interface {
	RemoveNodeAtALoss(ctx context.Context, id fsm.NodeID) error
}

// Peer is what raft and gossip say of a node.
type Peer struct {
	Role   string // leader, voter, replica, worker
	Gossip string // alive, suspect, dead, left, unknown
}

// Grants is what these routes need of api.Grants.
type Grants interface {
	Validate(text string) error
	BuiltIn() string
}

// Routes has the handlers, and what they need.
type Routes struct {
	*core.Server
	backend Backend
	lossy   LossyRemover // may be nil
	grants  Grants
}

// Register adds the routes to a server.
func Register(server *core.Server, backend Backend, lossy LossyRemover, grants Grants) {
	s := &Routes{Server: server, backend: backend, lossy: lossy, grants: grants}
	s.registerCluster()
	s.registerNodes()
	s.registerPolicy()
	if !s.IsNode {
		return
	}
	s.registerRemovalCheck()
	s.registerCordons()
	s.registerHostKeys()
	s.registerNames()
	s.registerSettings()
	s.registerRevisions()
	s.registerCA()
	s.registerBackups()
	s.registerIntegrity()
	s.registerNetwork()
	s.registerEvents()
	s.registerAlerts()
	s.registerGrades()
	s.registerUsageReport()
	s.registerWatch()
	s.registerDashboard()
	s.serveFrontDoor()
}
