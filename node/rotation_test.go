package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/internal/sealed"
	"holdfast/node/internal/parts/config"
	"holdfast/node/internal/parts/datadir"
	"holdfast/node/internal/security/certs"
	"holdfast/transport"
	"holdfast/transport/pki"
)

func pkiMust(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// pkiTrusts reports whether both of the SDK's transports accept a node under a pin.
func pkiTrusts(t *testing.T, n *Node, pin string) bool {
	t.Helper()
	cfg := client.Config{Addrs: []string{n.addr}, CAPin: pin, Token: "none"}
	c, err := client.New(cfg)
	pkiMust(t, err)
	defer c.Close()
	fast, err := client.NewFast(cfg)
	pkiMust(t, err)
	defer fast.Close()
	_, overTCP := c.CA(t.Context())
	_, overQUIC := fast.Submit(t.Context(), []client.TaskSpec{{Command: []string{"true"}}})
	if errors.Is(overTCP, client.ErrUntrusted) && errors.Is(overQUIC, client.ErrUntrusted) {
		return false
	}
	if !client.IsUnauthenticated(overTCP) || !client.IsUnauthenticated(overQUIC) {
		t.Fatalf("HTTPS: %v; QUIC: %v", overTCP, overQUIC)
	}
	return true
}

// pkiHandshake connects as curl does, verifying the name.
func pkiHandshake(n *Node, name string, roots *x509.CertPool) error {
	conn, err := tls.Dial("tcp", n.addr, &tls.Config{ServerName: name, RootCAs: roots})
	if err != nil {
		return err
	}
	return conn.Close()
}

// pkiStop stops a node without draining it.
func pkiStop(t *testing.T, n *Node) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	pkiMust(t, n.Shutdown(ctx))
}

func pkiRestart(t *testing.T, n *Node, change func(*Config)) *Node {
	t.Helper()
	pkiStop(t, n)
	cfg := n.cfg
	cfg.Listen = n.addr
	change(&cfg)
	return startNode(t, cfg)
}

// guards P6
func TestCARotation(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	nodes, ctx := threeNodes(t), t.Context()
	admin := socketClient(t, nodes[0])
	pkiMust(t, nodes[1].group.Snapshot(ctx))
	old := nodes[1].identity.Certificates()

	// A stopped node holds the rotation up, and a new one can join meanwhile.
	pkiStop(t, nodes[2])
	status, err := admin.RotateCA(ctx)
	pkiMust(t, err)
	oldPin, newPin := status.Current.Pin, status.Next.Pin
	token, err := admin.CreateToken(ctx, client.TokenRequest{Role: "node"})
	pkiMust(t, err)
	lateConfig := testConfig(t, "late")
	late, err := Join(ctx, lateConfig, token.Secret, nil)
	pkiMust(t, err)
	if creds, err := datadir.Dir(lateConfig.Data).Credentials(); err != nil || len(creds.Set.CAs) != 2 {
		t.Fatalf("a node that joined during the rotation does not trust both CAs: %v", err)
	}
	if _, err := admin.RetireCA(ctx); !client.HasCode(err, client.CodeConflict) {
		t.Fatalf("retire with a stopped node: %v", err)
	}
	nodes[2] = pkiRestart(t, nodes[2], func(*Config) {})
	poll.True(t, "only the node that never started is behind", func() bool { return len(nodes[0].state.CA().Waiting) == 1 })
	pkiMust(t, admin.RemoveNode(ctx, late.NodeID))
	poll.True(t, "the rotation is ready", func() bool {
		s, err := admin.CA(ctx)
		return err == nil && s.Phase == client.CAReady
	})
	if !pkiTrusts(t, nodes[1], oldPin) || !pkiTrusts(t, nodes[1], newPin) {
		t.Fatal("both pins must work before the old CA is retired")
	}
	pkiMust(t, pkiHandshake(nodes[1], "localhost", old.Roots))

	// Another node's second certificate proves nothing.
	verifier, err := client.TLSConfig(newPin, nil)
	pkiMust(t, err)
	other := nodes[0].identity.Certificates()
	if verifier.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{old.Peer.Leaf, old.CAs[0], other.Peer.Leaf, other.CAs[1]}}) == nil {
		t.Error("a second certificate for a different key was accepted")
	}

	dialWithOldCertificate := func() error {
		mux, err := transport.Listen(transport.Config{
			Addr: "127.0.0.1:0", NodeID: nodes[1].id, ClusterID: nodes[1].clusterID, Roots: nodes[0].identity.Roots,
			Certificate: func() *tls.Certificate { return old.Peer },
		})
		pkiMust(t, err)
		defer mux.Close()
		conn, err := mux.Dial(ctx, nodes[0].addr, transport.RPC, nodes[0].id)
		if err != nil {
			return err
		}
		return conn.Close()
	}
	pkiMust(t, dialWithOldCertificate())
	before, err := nodes[1].mux.Dial(ctx, nodes[0].addr, transport.RPC, nodes[0].id)
	pkiMust(t, err)
	_, err = admin.RetireCA(ctx)
	pkiMust(t, err)
	for _, n := range nodes {
		poll.True(t, "the old CA is dropped", func() bool { return pki.Pin(n.identity.CurrentCA()) == newPin })
	}
	if pkiTrusts(t, nodes[1], oldPin) || !pkiTrusts(t, nodes[1], newPin) || dialWithOldCertificate() == nil {
		t.Fatal("only the new CA must work after the old one is retired")
	}
	poll.True(t, "connections are replaced", func() bool {
		after, err := nodes[1].mux.Dial(ctx, nodes[0].addr, transport.RPC, nodes[0].id)
		return err == nil && after != before
	})

	// The whole cluster returns with expired certificates, from a log or snapshot that begins with the old CA.
	view := nodes[0].state.CA()
	for _, n := range nodes {
		pkiStop(t, n)
		pkiExpire(t, n, view)
	}
	for i, n := range nodes {
		nodes[i] = pkiRestart(t, n, func(*Config) {})
		if pki.Pin(nodes[i].identity.CurrentCA()) != newPin || pkiHandshake(nodes[i], "localhost", n.identity.Roots()) != nil {
			t.Fatalf("node %d did not renew with the new CA", i)
		}
	}
	ready(t, nodes[0])
	for _, n := range nodes {
		pkiStop(t, n) // draining the last one would wait for a quorum
	}
}

func pkiExpire(t *testing.T, n *Node, view fsm.CAView) {
	t.Helper()
	ca, err := pki.LoadCA(view.CAs[0].Cert, view.CAs[0].Key)
	pkiMust(t, err)
	csr, err := pki.NewCSR(n.identity.Key)
	pkiMust(t, err)
	own := n.identity.PeerCertificate().Leaf
	dns, ips := own.DNSNames, own.IPAddresses
	leaf, err := ca.SignNode(csr, pki.SignRequest{ClusterID: n.clusterID, Now: time.Now().Add(-time.Hour), TTL: time.Minute, DNSNames: dns, IPs: ips, Worker: n.workerOnly()})
	pkiMust(t, err)
	pkiMust(t, n.folder.SaveBundle(certs.Bundle{Epoch: view.Epoch, Chains: []certs.Chain{{Leaf: leaf, CA: ca.Cert().Raw}}}))
}

// pkiOperatorCertificate writes a certificate from a CA outside the cluster.
func pkiOperatorCertificate(t *testing.T, c config.TLSConfig) *x509.CertPool {
	t.Helper()
	ca, err := pki.NewCA("outside", time.Now(), time.Hour)
	pkiMust(t, err)
	key, err := pki.NewKey()
	pkiMust(t, err)
	csr, err := pki.NewCSR(key)
	pkiMust(t, err)
	dns, ips := []string{"api.test"}, []net.IP{net.ParseIP("127.0.0.2")}
	leaf, err := ca.SignNode(csr, pki.SignRequest{ClusterID: "outside", Now: time.Now(), TTL: time.Hour, DNSNames: dns, IPs: ips})
	pkiMust(t, err)
	text, err := pki.EncodeKey(key)
	pkiMust(t, errors.Join(err, datadir.WritePrivate(c.CertFile, pki.EncodeCerts(leaf)), datadir.WritePrivate(c.KeyFile, text)))
	return ca.Pool()
}

func TestSealedNodeWithNewAddressAndOwnCertificate(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	cfg, dir := testConfig(t, "a"), t.TempDir()
	cluster, err := Init(t.Context(), cfg)
	pkiMust(t, err)
	keyFile := filepath.Join(dir, "seal.key")
	pkiMust(t, datadir.WritePrivate(keyFile, []byte(sealed.NewKey())))
	options := SealOptions{KeyFile: keyFile, SaveRecoveryKey: func(string) error { return nil }}
	pkiMust(t, EnableSeal(t.Context(), cfg, options))

	cfg.Listen, cfg.TLS.Names = "127.0.0.2:0", []string{"balancer.test"}
	n := startNode(t, cfg)
	pkiMust(t, pkiHandshake(n, "127.0.0.2", n.identity.Roots()))
	pkiMust(t, pkiHandshake(n, "balancer.test", n.identity.Roots()))
	issued := n.identity.PeerCertificate().Leaf

	cfg.TLS.CertFile, cfg.TLS.KeyFile = filepath.Join(dir, "api.crt"), filepath.Join(dir, "api.key")
	outside := pkiOperatorCertificate(t, cfg.TLS)
	n = pkiRestart(t, n, func(c *Config) { c.TLS = cfg.TLS })
	if !issued.Equal(n.identity.PeerCertificate().Leaf) {
		t.Error("the certificate was reissued although its names are the same")
	}
	pkiMust(t, pkiHandshake(n, "api.test", outside))
	pkiMust(t, pkiHandshake(n, "127.0.0.2", outside))
	pkiMust(t, pkiHandshake(n, "balancer.test", n.identity.Roots()))
	ready(t, n)
	if !pkiTrusts(t, n, cluster.CAPin) {
		t.Error("the operator's certificate locks out clients with a pin")
	}

	// A sealed worker-only node, which has no CA key, returns with an expired certificate.
	token, err := socketClient(t, n).CreateToken(t.Context(), client.TokenRequest{Role: "worker"})
	pkiMust(t, err)
	workerConfig := testConfig(t, "w")
	_, err = Join(t.Context(), workerConfig, token.Secret, nil)
	pkiMust(t, err)
	pkiMust(t, EnableSeal(t.Context(), workerConfig, options))
	w := startNode(t, workerConfig)
	pkiStop(t, w)
	pkiExpire(t, w, n.state.CA())
	w = pkiRestart(t, w, func(*Config) {})
	poll.True(t, "the worker renews", func() bool { return w.registered.Load() && w.identity.Certificates().Valid(time.Now()) })
	if !pki.IsWorker(w.identity.PeerCertificate().Leaf) {
		t.Error("the worker got a server's certificate")
	}
	pkiStop(t, w)

	outside = pkiOperatorCertificate(t, cfg.TLS)
	poll.True(t, "the certificate is reloaded and reported", func() bool {
		s, _ := fsm.KeyStatuses.Get(n.state, n.id)
		return s.SealState == client.SealSealed && s.APICertExpires != 0 && pkiHandshake(n, "api.test", outside) == nil
	})
	pkiStop(t, n)
	presented := func() *tls.Certificate {
		cert, err := n.identity.PublicCertificate(&tls.ClientHelloInfo{ServerName: "api.test"})
		pkiMust(t, err)
		return cert
	}
	good := presented()
	pkiMust(t, os.Truncate(cfg.TLS.KeyFile, 40))
	if err := n.identity.LoadAPICertificate(); err == nil || presented() != good || good.Leaf.VerifyHostname("api.test") != nil {
		t.Errorf("a damaged key must be reported and leave the certificate in use: %v", err)
	}
}
