package node

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"holdfast/consensus"
	"holdfast/fsm"
	"holdfast/node/auth"
	"holdfast/node/forward"
	"holdfast/node/rpc"
	"holdfast/transport"
	"holdfast/transport/pki"
)

const (
	// joinTimeout bounds one join: a stranger must not hold a connection.
	joinTimeout = 15 * time.Second
	// maxJoinRequest, in bytes, is much more than a token, a signing request and
	// a host's names take.
	maxJoinRequest = 64 << 10
)

// serveJoin answers one joining node. It has no certificate yet: a token or a secret is
// all that speaks for it.
func (n *Node) serveJoin(ctx context.Context, c *transport.Conn, q *joinRequest) joinAnswer {
	if len(q.Proof) > 0 {
		return n.answerSecret(ctx, c, q)
	}
	return n.answerJoin(ctx, q, c.RemoteAddr().String())
}

// joinHandler serves the one request of a connection of class join.
func joinHandler(respond func(context.Context, *transport.Conn, *joinRequest) joinAnswer) transport.Handler {
	return func(ctx context.Context, c *transport.Conn) {
		ctx, cancel := context.WithTimeout(ctx, joinTimeout)
		defer cancel()
		s, err := c.AcceptStream(ctx)
		if err != nil {
			return
		}
		defer func() { _ = s.Close() }()
		_ = s.SetDeadline(time.Now().Add(joinTimeout))
		var q joinRequest
		if err := rpc.ReadFrameUpTo(s, maxJoinRequest, &q); err != nil {
			return
		}
		answer := respond(ctx, c, &q)
		if err := rpc.WriteFrame(s, answer); err != nil {
			return // the joiner asks again
		}
		// The joiner closes: a close from here could overtake the answer.
		_ = s.CloseWrite()
		<-waitClosed(ctx, c)
	}
}

func waitClosed(ctx context.Context, c *transport.Conn) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		select {
		case <-ctx.Done():
		case <-c.Context().Done():
		}
	}()
	return done
}

// answerJoin lets the node in between the two halves of the audit's record. Who
// holds no token makes no work for the leader, and a record only within the limit
// of its source's failures.
func (n *Node) answerJoin(ctx context.Context, q *joinRequest, source string) joinAnswer {
	if q.Renew {
		return n.answerExpired(q)
	}
	id, token, err := n.auth.Joining(ctx, source, q.Secret)
	principal := "join-token:" + id
	if err != nil {
		answer := withoutToken(err)
		if answer.Code == "token_bad" {
			n.log.Warn("a node was refused", "source", source, "reason", answer.Problem)
			n.audit.Note(principal, source, "node.join", "", answer.Code)
		}
		return answer
	}
	return n.auditJoin(ctx, principal, source, func() (joinAnswer, string) {
		return n.admit(ctx, q, fsm.AdmitNode{TokenID: id, Hash: token.Hash}, source)
	})
}

// auditJoin records an admission, which returns its response and the node's ID.
func (n *Node) auditJoin(ctx context.Context, principal, source string, admit func() (joinAnswer, string)) joinAnswer {
	if err := n.audit.Begin(ctx); err != nil {
		return refuse("unavailable", "this node cannot write its audit log, so it cannot admit nodes: try another node, and tell its operator")
	}
	node, outcome := "", "internal" // what a panic leaves behind
	defer func() { n.audit.End(principal, source, "node.join", node, outcome) }()
	answer, node := admit()
	outcome = "ok"
	if answer.Problem != "" {
		outcome = answer.Code
		n.log.Warn("a node was refused", "source", source, "reason", answer.Problem)
	}
	return answer
}

func refuse(code, format string, args ...any) joinAnswer {
	return joinAnswer{Code: code, Problem: fmt.Sprintf(format, args...)}
}

// withoutToken answers an error of auth.Joining.
func withoutToken(err error) joinAnswer {
	switch {
	case errors.Is(err, auth.ErrTooMany):
		return refuse("rate_limited", "%v: try again in a few seconds with a valid token", err)
	case errors.Is(err, auth.ErrCannotTell):
		return refuse("unavailable", "%v: run the same command again", err)
	}
	return refuse("token_bad", "no such join token: it was revoked, or belongs to another cluster")
}

// anotherJoinToken names both roles, since a machine that was meant to be a worker must not get a server's keys.
const anotherJoinToken = "create another with the same options: holdfast token create --role worker for a worker, or --role node for a server"

// admit spends the token for the node and signs its certificate. It gives the
// node's ID, too, if the request has one.
func (n *Node) admit(ctx context.Context, q *joinRequest, c fsm.AdmitNode, source string) (joinAnswer, string) {
	csr, err := x509.ParseCertificateRequest(q.CSR)
	if err != nil || csr.CheckSignature() != nil {
		return refuse("invalid", "the signing request is malformed"), ""
	}
	id, err := pki.NodeID(csr.PublicKey)
	if err != nil {
		return refuse("invalid", "the signing request's key: %v", err), ""
	}
	// Before a use of the token is spent. Its registration would be refused too.
	if view, ok := n.state.Cluster(); ok && max(q.Level, fsm.BaseFeatureLevel) < view.FeatureLevel {
		return refuse("too_old", "its release knows feature level %d, and the cluster uses level %d: install the release that the cluster runs, %s, and run the same command again",
			max(q.Level, fsm.BaseFeatureLevel), view.FeatureLevel, Version()), id
	}
	c.Node = fsm.NodeID(id)
	cmd, err := fsm.NewCommand(fsm.CmdAdmitNode, fsm.RequestID{}, "join:"+source, c)
	if err != nil {
		return refuse("invalid", "%v", err), id
	}
	result, index, err := n.forward.Propose(ctx, cmd)
	switch {
	case errors.Is(err, forward.ErrNoLeader), errors.Is(err, consensus.ErrUnknownOutcome):
		return refuse("unavailable", "the cluster has no leader at the moment: run the same command again"), id
	case err != nil:
		return refuse("unavailable", "%v", err), id
	}
	switch result.Code {
	case fsm.OK:
	case fsm.CodeTokenUsed:
		return refuse("token_used", "this join token has been used up: %s", anotherJoinToken), id
	case fsm.CodeTokenExpired:
		return refuse("token_expired", "this join token has expired: %s", anotherJoinToken), id
	case fsm.CodeTokenBad, fsm.CodeNotFound:
		return refuse("token_bad", "no such join token: it was revoked, or belongs to another cluster"), id
	default:
		return refuse("forbidden", "%s: %s", result.Code, result.Detail), id
	}
	// The peers' list below must not be older than the admission.
	if err := n.group.WaitApplied(ctx, index); err != nil {
		return refuse("unavailable", "%v: run the same command again", err), id
	}
	b, err := n.issue(n.state.CA(), q.CSR, q.Names)
	if err != nil {
		return refuse("internal", "%v", err), id
	}
	member, _ := n.state.Node(c.Node)
	uids, err := n.userIDsOf(ctx, member.Predecessor)
	if err != nil {
		return refuse("unavailable", "the node that this one replaces does not respond (%v): start it, and run the same command again", err), id
	}
	return joinAnswer{
		Cert: b.Chains[0].Leaf, CACert: b.Chains[0].CA, Bundle: b.IfRotated(), Peers: n.knownPeers(), Ephemeral: member.Ephemeral, PredecessorUIDs: uids,
	}, id
}

// knownPeers is every server's address, this node's included.
func (n *Node) knownPeers() map[string]string {
	out := map[string]string{n.id: n.addr}
	for _, v := range n.state.Servers() {
		if v.Removed || string(v.ID) == n.id {
			continue
		}
		if addr, ok := n.resolve(string(v.ID)); ok {
			out[string(v.ID)] = addr
		}
	}
	return out
}

// firstCertificate is the CA's signature for the cluster's first node.
func firstCertificate(ca *pki.CA, key crypto.Signer, clusterID string, now time.Time, cfg Config) (*credentials, []byte, error) {
	csr, err := pki.NewCSR(key)
	if err != nil {
		return nil, nil, err
	}
	dns, ips := splitNames(certificateNames(cfg))
	der, err := ca.SignNode(csr, pki.SignRequest{ClusterID: clusterID, Now: now, TTL: certificateLife, DNSNames: dns, IPs: ips})
	if err != nil {
		return nil, nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, nil, err
	}
	creds, err := assemble(key, ca.Cert(), leaf)
	return creds, der, err
}
