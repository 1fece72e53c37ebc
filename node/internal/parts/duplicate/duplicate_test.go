package duplicate

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"holdfast/internal/poll"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/parts/datadir"
	"holdfast/node/internal/security/certs"
	"holdfast/transport"
	"holdfast/transport/pki"
)

// cluster has one CA.
type cluster struct {
	t  *testing.T
	ca *pki.CA
}

func (c cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// start returns a process with the identity of a key. It serves only once serve is called.
func (c cluster) start(key crypto.Signer, incarnation uint64) (g *Guard, serve func()) {
	csr, err := pki.NewCSR(key)
	c.must(err)
	leaf, err := c.ca.SignNode(csr, pki.SignRequest{ClusterID: "c", Now: time.Now(), TTL: time.Hour})
	c.must(err)
	creds, err := datadir.FromBundle(key, certs.Initial(leaf, c.ca.Cert().Raw))
	c.must(err)
	mux, err := transport.Listen(transport.Config{
		Addr: "127.0.0.1:0", NodeID: creds.NodeID, ClusterID: "c",
		Certificate: func() *tls.Certificate { return creds.Set.Peer }, Roots: func() *x509.CertPool { return creds.Set.Roots },
	})
	c.must(err)
	c.t.Cleanup(func() { _ = mux.Close() })
	dir := datadir.Dir(c.t.TempDir())
	book, err := dir.OpenAddressBook()
	c.must(err)
	g = &Guard{ID: creds.NodeID, Addr: mux.Addr().String(), Incarnation: incarnation, Dir: dir, Mux: mux, Book: book, Log: hclog.NewNullLogger(), Now: time.Now}
	return g, func() {
		methods := rpc.NewServer(g.Log)
		g.Serve(methods)
		mux.HandleStream(transport.RPC, rpc.StreamKind, func(ctx context.Context, s *transport.Stream) { methods.ServeStream(ctx, s.Conn().PeerNodeID(), s) })
		c.must(mux.Serve())
	}
}

func TestOnlyALiveHolderStopsACopy(t *testing.T) {
	ca, err := pki.NewCA("c", time.Now(), time.Hour)
	c := cluster{t, ca}
	c.must(err)
	key, err := pki.NewKey()
	c.must(err)
	original, serve := c.start(key, 1)
	serve()
	copied, _ := c.start(key, 2)
	c.must(copied.Book.Set(original.ID, original.Addr))
	poll.True(t, "the copy finds the original", func() bool { return errors.Is(copied.Claim(t.Context()), ErrDuplicate) })
	if err := copied.Dir.Quarantined(); err == nil {
		t.Error("the copy could start again")
	}

	c.must(original.Mux.Close())
	moved, _ := c.start(key, 3)
	c.must(moved.Book.Set(original.ID, original.Addr))
	if err := moved.Claim(t.Context()); err != nil {
		t.Errorf("a node that has moved: %v", err)
	}
}
