package enrol

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"holdfast/consensus"
	"holdfast/fsm"
	"holdfast/node/internal/framework/audit"
	"holdfast/node/internal/framework/auth"
	"holdfast/node/internal/framework/forward"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/parts/config"
	"holdfast/node/internal/parts/datadir"
	"holdfast/sandbox"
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

// Admitter lets nodes join the cluster through a server.
type Admitter struct {
	Issuer  *Issuer
	Secrets config.JoinConfig
	Auth    *auth.Authenticator
	Audit   *audit.Log
	Log     hclog.Logger
	Version string // of this release, for a node that is too old

	// OnSuspended, if set, is told of a machine that has a suspended join token.
	OnSuspended func(tokenID, source string)

	// Forward commits an encoded command through the leader, and returns its index.
	Forward     func(ctx context.Context, cmd []byte) (fsm.Result, uint64, error)
	Group       Group
	ClusterTime func() time.Time
	Servers     func() map[string]string // their addresses by ID
	// AskPredecessor asks a node for what its successor must know. An empty ID has nothing.
	AskPredecessor func(context.Context, fsm.NodeID) (Predecessor, error)
}

// Group is what an Admitter needs of *consensus.Group.
type Group interface {
	Leader() consensus.LeaderInfo
	WaitApplied(ctx context.Context, index uint64) error
}

// Handler serves the connections of class join.
func (a *Admitter) Handler() transport.Handler { return joinHandler(a.serveJoin) }

// serveJoin answers one joining node. It has no certificate yet: a token or a secret is
// all that speaks for it.
func (a *Admitter) serveJoin(ctx context.Context, c *transport.Conn, q *joinRequest) joinAnswer {
	if len(q.Proof) > 0 {
		return a.answerSecret(ctx, c, q)
	}
	return a.answerJoin(ctx, q, c.RemoteAddr().String())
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
func (a *Admitter) answerJoin(ctx context.Context, q *joinRequest, source string) joinAnswer {
	if q.Renew {
		return a.Issuer.answerExpired(q)
	}
	id, token, err := a.Auth.Joining(ctx, source, q.Secret)
	principal := "join-token:" + id
	if err != nil {
		answer := withoutToken(err)
		if answer.Code == "token_bad" {
			a.Log.Warn("a node was refused", "source", source, "reason", answer.Problem)
			a.Audit.Note(principal, source, "node.join", "", answer.Code)
		}
		return answer
	}
	return a.auditJoin(ctx, principal, source, func() (joinAnswer, string) {
		return a.admit(ctx, q, fsm.AdmitNode{TokenID: id, Hash: token.Hash}, source)
	})
}

// auditJoin records an admission, which returns its response and the node's ID.
func (a *Admitter) auditJoin(ctx context.Context, principal, source string, admit func() (joinAnswer, string)) joinAnswer {
	if err := a.Audit.Begin(ctx); err != nil {
		return refuse("unavailable", "this node cannot write its audit log, so it cannot admit nodes: try another node, and tell its operator")
	}
	node, outcome := "", "internal" // what a panic leaves behind
	defer func() { a.Audit.End(principal, source, "node.join", node, outcome) }()
	answer, node := admit()
	outcome = "ok"
	if answer.Problem != "" {
		outcome = answer.Code
		a.Log.Warn("a node was refused", "source", source, "reason", answer.Problem)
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
func (a *Admitter) admit(ctx context.Context, q *joinRequest, c fsm.AdmitNode, source string) (joinAnswer, string) {
	csr, err := x509.ParseCertificateRequest(q.CSR)
	if err != nil || csr.CheckSignature() != nil {
		return refuse("invalid", "the signing request is malformed"), ""
	}
	id, err := pki.NodeID(csr.PublicKey)
	if err != nil {
		return refuse("invalid", "the signing request's key: %v", err), ""
	}
	// Before a use of the token is spent. Its registration would be refused too.
	if view, ok := a.Issuer.State.Cluster(); ok && max(q.Level, fsm.BaseFeatureLevel) < view.FeatureLevel {
		return refuse("too_old", "its release knows feature level %d, and the cluster uses level %d: install the release that the cluster runs, %s, and run the same command again",
			max(q.Level, fsm.BaseFeatureLevel), view.FeatureLevel, a.Version), id
	}
	c.Node = fsm.NodeID(id)
	cmd, err := fsm.NewCommand(fsm.CmdAdmitNode, fsm.RequestID{}, "join:"+source, c)
	if err != nil {
		return refuse("invalid", "%v", err), id
	}
	result, index, err := a.Forward(ctx, cmd)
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
		if a.OnSuspended != nil && fsm.SuspensionOf(a.Issuer.State, fsm.KeyOf(fsm.OwnedToken, c.TokenID)) != 0 {
			a.OnSuspended(c.TokenID, source)
		}
		return refuse("forbidden", "%s: %s", result.Code, result.Detail), id
	}
	// The peers' list below must not be older than the admission.
	if err := a.Group.WaitApplied(ctx, index); err != nil {
		return refuse("unavailable", "%v: run the same command again", err), id
	}
	b, err := a.Issuer.issue(a.Issuer.State.CA(), q.CSR, q.Names)
	if err != nil {
		return refuse("internal", "%v", err), id
	}
	member, _ := a.Issuer.State.Node(c.Node)
	predecessor, err := a.AskPredecessor(ctx, member.Predecessor)
	if err != nil {
		return refuse("unavailable", "the node that this one replaces does not respond (%v): start it, and run the same command again", err), id
	}
	return joinAnswer{
		Cert: b.Chains[0].Leaf, CACert: b.Chains[0].CA, Bundle: b.IfRotated(), Peers: a.Servers(), Ephemeral: member.Ephemeral,
		PredecessorUIDs: predecessor.UserIDs, PredecessorNamespaces: predecessor.Namespaces,
	}, id
}

// Predecessor is what a worker learns of the node that it replaces.
type Predecessor struct {
	UserIDs    *sandbox.IDRange // of its sandboxes, which the worker must not use
	Namespaces []string         // that it admits, which the worker inherits
}

// firstCertificate is the CA's signature for the cluster's first node.
func firstCertificate(ca *pki.CA, key crypto.Signer, clusterID string, now time.Time, cfg config.Config) (*datadir.Credentials, []byte, error) {
	csr, err := pki.NewCSR(key)
	if err != nil {
		return nil, nil, err
	}
	dns, ips := splitNames(cfg.CertificateNames())
	der, err := ca.SignNode(csr, pki.SignRequest{ClusterID: clusterID, Now: now, TTL: certificateLife, DNSNames: dns, IPs: ips})
	if err != nil {
		return nil, nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, nil, err
	}
	creds, err := datadir.FromLeaf(key, ca.Cert(), leaf)
	return creds, der, err
}
