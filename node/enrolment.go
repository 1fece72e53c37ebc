package node

import (
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/parts/enrol"
	"holdfast/transport"
)

// loadCredentials sets the node's identity.
func (n *Node) loadCredentials() (err error) {
	if n.identity, err = enrol.LoadIdentity(n.cfg, n.log); err != nil {
		return err
	}
	n.id, n.clusterID = n.identity.NodeID, n.identity.ClusterID
	return nil
}

// serveEnrolment lets a server admit nodes and sign their certificates.
func (n *Node) serveEnrolment(methods *rpc.Server) {
	n.issuer = &enrol.Issuer{
		Identity: n.identity, State: n.state, Logs: n.store.Logs(), NewState: n.newState, Serves: n.floor.Reached,
		Propose: n.proposeCommand, Emit: n.emit, Now: n.now,
	}
	n.issuer.Serve(methods)
	admitter := &enrol.Admitter{
		Issuer: n.issuer, Secrets: n.cfg.Join, Auth: n.auth, Audit: n.audit, Log: n.log, Version: Version(),
		Forward: n.forward.Propose, Group: n.group, ClusterTime: n.features.ClusterTime, Servers: n.peers.Servers, AskPredecessor: n.askPredecessor,
		OnSuspended: n.features.Pipeline.OnSuspended,
	}
	n.mux.Handle(transport.Join, admitter.Handler())
	n.newRenewer()
}

func (n *Node) newRenewer() {
	n.renewer = &enrol.Renewer{
		Identity: n.identity, Issuer: n.issuer, AskServer: n.askServer, Registered: n.registered.Load,
		Mux: n.mux, Book: n.book, Outcomes: n.outcomes, Log: n.log, Now: n.now,
	}
}
