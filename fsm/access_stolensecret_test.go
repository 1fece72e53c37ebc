package fsm

import (
	"testing"
	"time"
)

func (r *rig) rotate(caller, id string, overlap time.Duration) {
	r.as(caller, CmdRotateToken, RotateToken{ID: id, Hash: [32]byte{2}, Overlap: overlap, Request: RequestID{1}})
}

func TestRotationSuspendsOnceAndFromItsLevel(t *testing.T) {
	r := newIssuerRig(t, StolenSecretLevel-1)
	r.rotate("user:bob", "ci", 0)
	r.wantSuspended("")

	r = newIssuerRig(t, StolenSecretLevel)
	r.rotate("user:bob", "ci", 0)
	r.setDisabled("user:bob", "ann", true)
	r.setDisabled("user:bob", "ann", false)
	r.wantSuspended(belowCI)
	r.ok(CmdTransferKeys, TransferKeys{Keys: []string{"token:child", "token:grandchild"}, To: "token:ci"})
	r.rotate("user:bob", "ci", 0) // the same request, after a lost response
	r.wantSuspended("guest")
}

// guards P7
func TestResetSuspendsPersonalTokensUntilEachIsConfirmed(t *testing.T) {
	r := newIssuerRig(t, FeatureLevel)
	r.ok(CmdCreateToken, personalToken("stolen", "user:ann", 0))
	r.ok(CmdCreateToken, personalToken("other", "user:bob", 0))
	put := func(name string, c PutUser) {
		c.User, _ = Users.Get(r.s, name)
		c.IfRevision = c.User.Revision
		r.ok(CmdPutUser, c)
	}
	put("ann", PutUser{})
	r.wantSuspended("")
	put("ann", PutUser{SuspendTokens: true})
	r.wantSuspended("laptop stolen")

	put("bob", PutUser{ConfirmToken: "stolen"})
	r.ok(CmdTransferKeys, TransferKeys{Keys: []string{"token:stolen"}, To: "user:bob"})
	r.setDisabled("user:bob", "ann", true)
	r.setDisabled("user:bob", "ann", false)
	r.wantSuspended("laptop stolen")
	put("ann", PutUser{ConfirmToken: "laptop"})
	r.wantSuspended("stolen")
	r.moveToNewCluster()
	r.wantSuspended("stolen")
	r.ok(CmdRevokeToken, RevokeToken{"stolen"})
	r.wantSuspended("")
}
