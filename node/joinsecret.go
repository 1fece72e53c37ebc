package node

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"time"

	"holdfast/fsm"
	"holdfast/node/auth"
	"holdfast/node/internal/lib/formation"
	"holdfast/transport"
)

// JoinConfig lets nodes form and join a cluster with secrets that were made beforehand; see [Form].
// The files are read at each use, so a secret can be replaced without a restart.
type JoinConfig struct {
	ServerSecretFile string `yaml:"server_secret_file" doc:"File with the secret by which servers form and join a cluster; at least 32 characters; see docs/operate/cluster.md#form-a-cluster-automatically"`
	WorkerSecretFile string `yaml:"worker_secret_file" doc:"File with a different secret, by which workers join"`
	Ephemeral        bool   `yaml:"ephemeral" doc:"A worker that joins with that secret is ephemeral; see docs/operate/cloud.md#ephemeral-workers"`
	Discovery        string `yaml:"discovery" doc:"host:port whose name leads to all running servers; a new server looks for its cluster there too"`
}

// HasSecret reports whether either file is set.
func (c JoinConfig) HasSecret() bool { return c.isServer() || c.WorkerSecretFile != "" }

func (c JoinConfig) isServer() bool { return c.ServerSecretFile != "" }

func (c JoinConfig) validate(peers []string, bad func(key, format string, args ...any)) {
	if c.isServer() && !filepath.IsAbs(c.ServerSecretFile) {
		bad("join.server_secret_file", "want the absolute path of a file")
	}
	if c.WorkerSecretFile != "" && !filepath.IsAbs(c.WorkerSecretFile) {
		bad("join.worker_secret_file", "want the absolute path of a file")
	}
	if c.Ephemeral && (c.isServer() || !c.HasSecret()) {
		bad("join.ephemeral", "needs join.worker_secret_file, and no join.server_secret_file")
	}
	if _, _, err := net.SplitHostPort(c.Discovery); c.Discovery != "" && err != nil {
		bad("join.discovery", "%q: want host:port", c.Discovery)
	}
	if c.Discovery != "" && !c.isServer() {
		bad("join.discovery", "needs join.server_secret_file; give a worker that name in peers")
	}
	distinct := slices.Compact(slices.Sorted(slices.Values(peers)))
	if c.HasSecret() && (len(peers) == 0 || len(distinct) < len(peers)) {
		bad("peers", "a join secret needs the address of every server, once each")
	}
}

type joinSecrets struct{ server, worker formation.Secret }

// of returns the secret for the role that a request asks for.
func (s joinSecrets) of(q *joinRequest) formation.Secret {
	if q.Worker {
		return s.worker
	}
	return s.server
}

func (c JoinConfig) secrets() (s joinSecrets, err error) {
	if c.isServer() {
		if s.server, err = formation.ReadSecret(c.ServerSecretFile); err != nil {
			return s, fmt.Errorf("join.server_secret_file: %w", err)
		}
	}
	if c.WorkerSecretFile != "" {
		if s.worker, err = formation.ReadSecret(c.WorkerSecretFile); err != nil {
			return s, fmt.Errorf("join.worker_secret_file: %w", err)
		}
	}
	if c.isServer() && bytes.Equal(s.server, s.worker) {
		return s, errors.New("the servers' and the workers' secret are the same, so a worker could join as a server: make one for each")
	}
	return s, nil
}

var errWrongSecret = errors.New("the two nodes do not have the same join secret")

// authenticate checks a request's proof, and returns the one for the response.
func (c JoinConfig) authenticate(conn *transport.Conn, q *joinRequest) ([]byte, error) {
	secrets, err := c.secrets()
	if err != nil {
		return nil, err
	}
	binding, err := conn.ChannelBinding()
	if err != nil {
		return nil, err
	}
	secret := secrets.of(q)
	if !secret.Verify(formation.Dialler, binding, q.Proof) {
		return nil, errWrongSecret
	}
	return secret.Prove(formation.Listener, binding), nil
}

// answerSecret responds to a survey or, if the request has a key to sign, admits the node.
func (n *Node) answerSecret(ctx context.Context, conn *transport.Conn, q *joinRequest) joinAnswer {
	source := conn.RemoteAddr().String()
	principal := "join-secret:server"
	if q.Worker {
		principal = "join-secret:worker"
	}
	proof, err := n.cfg.Join.authenticate(conn, q)
	if err != nil {
		_, _, counted := n.auth.Joining(ctx, source, "") // counts against the source as a bad token does
		if !errors.Is(counted, auth.ErrTooMany) {
			n.log.Warn("a node was refused", "source", source, "reason", err)
			n.audit.Note(principal, source, "node.join", "", "token_bad")
		}
		return refuse("token_bad", "%v", errWrongSecret)
	}
	var answer joinAnswer
	if len(q.CSR) > 0 {
		answer = n.auditJoin(ctx, principal, source, func() (joinAnswer, string) { return n.admitBySecret(ctx, q, principal, source) })
	}
	answer.Proof = proof
	answer.Status = &formation.Status{Cluster: n.clusterID}
	return answer
}

// admitBySecret spends a join token that never leaves this server. The state thus needs
// to know nothing of secrets.
func (n *Node) admitBySecret(ctx context.Context, q *joinRequest, principal, source string) (joinAnswer, string) {
	if n.group.Leader().ID == "" {
		return refuse("unavailable", "its cluster has no leader: a majority of the voters must be running; if their disks are lost, see operate/recovery.md#quorum-loss in the manual"), ""
	}
	id, secret, err := auth.NewToken(rand.Reader)
	if err != nil {
		return refuse("internal", "%v", err), ""
	}
	token := fsm.CreateToken{
		ID: id, Name: principal, Role: fsm.RoleNode, Hash: secret.Hash(), Uses: 1,
		Expires: n.features.ClusterTime().Add(time.Minute).UnixNano(),
	}
	if q.Worker {
		token.Terms = &fsm.TokenTerms{Worker: true, Ephemeral: q.Ephemeral}
	}
	if _, err := n.proposeCommand(ctx, principal, fsm.CmdCreateToken, token); err != nil {
		return refuse("unavailable", "%v", err), ""
	}
	answer, node := n.admit(ctx, q, fsm.AdmitNode{TokenID: id, Hash: token.Hash}, source)
	_, _ = n.proposeCommand(ctx, principal, fsm.CmdRevokeToken, fsm.RevokeToken{ID: id}) // otherwise it expires
	return answer, node
}
