package node

import (
	"context"
	"errors"
	"net"

	"github.com/hashicorp/go-hclog"

	"holdfast/fsm"
	"holdfast/node/auth"
	"holdfast/node/internal/monitors/grade"
	"holdfast/sandbox"
	"holdfast/transport"
	"holdfast/transport/pki"
)

// ProbeSSH tests that the program's SSH client refuses a changed host key, for the
// security grade. Set it before starting a node; without it that check fails.
var ProbeSSH func(context.Context) (evidence string, err error)

func (n *Node) attachGrade() {
	grade.Feature.Of(n.features).Attach(grade.Local{
		Addr: n.localAddr, CAPin: func() string { return pki.Pin(n.currentCA()) }, Metrics: n.registry,
		AuditDir: n.folder.audit(), AuditKey: n.creds.storeKey.Subkey(auditLabel),
		Prove: n.recheckIsolation, Join: n.probeJoin, ProbeSSH: ProbeSSH,
		Options: func() grade.NodeOptions {
			c := n.offer.Load().cfg.Sandbox
			return grade.NodeOptions{Paths: c.Paths, AllowMissing: c.AllowMissing, EgressAllow: c.EgressAllow, Accounts: c.accountOptions()}
		},
	})
}

// localAddr returns the address at which this host reaches the node's listeners.
func (n *Node) localAddr() string {
	host, port, _ := net.SplitHostPort(n.mux.Addr().String())
	if unspecified(host) {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}

func (n *Node) recheckIsolation(ctx context.Context) (sandbox.Proof, error) {
	select {
	case <-n.proved:
	case <-ctx.Done():
		return sandbox.Proof{}, ctx.Err()
	}
	if !n.isolates.Load() || n.sandbox == nil {
		return sandbox.Proof{}, nil
	}
	return n.sandbox.Recheck(ctx)
}

// probeJoin implements grade.Local.Join. It discards the key, so an admitted node can never run.
func (n *Node) probeJoin(ctx context.Context, token string, mark func(net.Addr)) (admitted, refusal string, err error) {
	t, err := auth.ParseJoinToken(token)
	if err != nil {
		return "", "", err
	}
	key, err := pki.NewKey()
	if err != nil {
		return "", "", err
	}
	q := joinRequest{TokenID: t.ID, Secret: auth.FormatToken(t.ID, t.Secret), Level: fsm.FeatureLevel}
	if q.CSR, err = pki.NewCSR(key); err != nil {
		return "", "", err
	}
	host, _, _ := net.SplitHostPort(n.localAddr())
	mux, err := transport.Listen(transport.Config{Addr: net.JoinHostPort(host, "0"), Logger: hclog.NewNullLogger()})
	if err != nil {
		return "", "", err
	}
	defer mux.Close()
	mark(mux.Addr())
	if _, err = askOne(ctx, mux, n.localAddr(), pki.Pin(n.currentCA()), q); err == nil {
		admitted, err = pki.NodeID(key.Public())
	} else if refused, ok := errors.AsType[*JoinError](err); ok {
		return "", refused.Code, nil
	}
	return admitted, "", err
}
