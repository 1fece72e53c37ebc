package enrol

import (
	"errors"
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/parts/datadir"
	"holdfast/transport"
)

// A node that hears nobody renews by what its own log begins with.
func TestRenewalNeedsNobody(t *testing.T) {
	s := openServer(t, initServer(t))
	id := s.Issuer.Identity
	s.now = id.PeerCertificate().Leaf.NotAfter.Add(time.Hour)
	succeeds(t, s.renewer().RenewIfDue(t.Context()))
	if leaf := id.PeerCertificate().Leaf; !leaf.NotAfter.After(s.now) {
		t.Errorf("the new certificate ends %v", leaf.NotAfter)
	}
}

// A host's clock was a year ahead when its node renewed its certificate, and was then
// set right.
func TestCertificateOfTheFutureIsReplaced(t *testing.T) {
	s := openServer(t, initServer(t))
	for _, ahead := range []time.Duration{365 * 24 * time.Hour, 0} {
		s.now = time.Now().Add(ahead)
		succeeds(t, s.renewer().RenewIfDue(t.Context()))
		if leaf := s.Issuer.Identity.PeerCertificate().Leaf; leaf.NotBefore.After(s.now) {
			t.Errorf("with a clock %v ahead the node keeps a certificate that begins %v", ahead, leaf.NotBefore)
		}
	}
}

// guards P6
func TestOnlyAMemberRenewsWithoutAValidCertificate(t *testing.T) {
	s := startServer(t, initServer(t))
	cfg := testConfig(t, "b")
	_, token := s.newJoinToken(t, s.addr)
	joined, err := Join(t.Context(), cfg, token, nil)
	succeeds(t, err)
	id, err := LoadIdentity(cfg, s.Log)
	succeeds(t, err)
	book, err := datadir.Dir(cfg.Data).OpenAddressBook()
	succeeds(t, err)
	mux, err := transport.Listen(transport.Config{Addr: "127.0.0.1:0"})
	succeeds(t, err)
	defer mux.Close()
	afterItsEnd := func() time.Time { return time.Now().Add(2 * certificateLife) }
	r := &Renewer{Identity: id, Mux: mux, Book: book, Log: s.Log, Now: afterItsEnd}

	before := id.PeerCertificate().Leaf
	poll.Succeeds(t, "the renewal", func() error { return r.Renew(t.Context()) })
	if id.PeerCertificate().Leaf.Equal(before) {
		t.Error("the member has its old certificate")
	}
	_, err = s.propose(t.Context(), "test", fsm.CmdRemoveNode, fsm.RemoveNode{Node: fsm.NodeID(joined.NodeID)})
	succeeds(t, err)
	poll.True(t, "a refusal of the removed node", func() bool {
		refused, ok := errors.AsType[*JoinError](r.Renew(t.Context()))
		return ok && refused.Code == "forbidden"
	})
}
