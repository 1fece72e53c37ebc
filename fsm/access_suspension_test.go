package fsm

import (
	"strings"
	"testing"
	"time"
)

// newIssuerRig has the users ann and bob. Ann has issued the key ci and the join token spot,
// ci the key child, and child the key grandchild and the invitation of guest.
func newIssuerRig(t *testing.T, level uint32) *rig {
	r := newRig(t, Limits{})
	r.node("n1", func(n *Node) { n.FeatureLevel = FeatureLevel })
	r.ok(CmdSetFeatureLevel, SetFeatureLevel{level})
	r.rotateKey("k")
	r.addUser(User{Name: "ann", Issuer: "idp", Subject: "1"})
	r.addUser(User{Name: "bob"})
	r.ok(CmdCreateToken, personalToken("laptop", "user:ann", 0))
	r.issue("spot", "user:ann", func(c *CreateToken) { c.Role = RoleNode })
	r.issue("ci", "user:ann")
	r.issue("child", "token:ci")
	r.issue("grandchild", "token:child")
	r.addUser(User{Name: "guest", Invitation: &Invitation{By: "user:ann", Through: "token:child", Expires: r.s.Now() + int64(time.Hour)}})
	return r
}

const (
	belowCI = "guest child grandchild"
	allKeys = "guest child ci grandchild spot"
)

func (r *rig) wantSuspended(want string) {
	r.t.Helper()
	var got []string
	for s := range Suspensions.Scan(r.s, "", "") {
		_, id, _ := strings.Cut(s.Key, ":")
		got = append(got, id)
	}
	if strings.Join(got, " ") != want {
		r.t.Fatalf("suspended are %v, want [%s]", got, want)
	}
}

func (r *rig) setDisabled(caller, name string, disabled bool) {
	u, _ := Users.Get(r.s, name)
	u.Disabled = disabled
	r.as(caller, CmdPutUser, PutUser{User: u, IfRevision: u.Revision})
}

// guards P7
func TestWhatSuspendsKeys(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*rig)
		want   string
	}{
		"deleting the user":    {func(r *rig) { r.ok(CmdDeleteUser, DeleteUser{Name: "ann"}) }, allKeys},
		"disabling the user":   {func(r *rig) { r.setDisabled("user:bob", "ann", true) }, allKeys},
		"disabling another":    {func(r *rig) { r.setDisabled("user:ann", "bob", true) }, ""},
		"revoking a key":       {func(r *rig) { r.ok(CmdRevokeToken, RevokeToken{"ci"}) }, belowCI},
		"a key revokes itself": {func(r *rig) { r.as("token:ci", CmdRevokeToken, RevokeToken{"ci"}) }, belowCI},
		"its creator calls":    {func(r *rig) { r.as("token:ci", CmdRevokeToken, RevokeToken{"child"}) }, "guest grandchild"},
		"its successor calls":  {func(r *rig) { r.as("token:child", CmdRevokeToken, RevokeToken{"ci"}) }, ""},
		"the user's key calls": {func(r *rig) { r.as("token:child", CmdDeleteUser, DeleteUser{Name: "ann"}) }, "ci spot"},
		"a later call reaches a spared key": {func(r *rig) {
			r.as("token:child", CmdRevokeToken, RevokeToken{"ci"})
			r.setDisabled("user:bob", "ann", true)
		}, belowCI + " spot"},
		"a rotation with an overlap": {func(r *rig) { r.rotate("user:bob", "ci", time.Hour) }, ""},
		"a rotation without one":     {func(r *rig) { r.rotate("user:bob", "ci", 0) }, belowCI},
		"a key rotates itself so":    {func(r *rig) { r.rotate("token:ci", "ci", 0) }, belowCI},
		"its own key rotates it so":  {func(r *rig) { r.rotate("token:grandchild", "ci", 0) }, "guest child"},
		"lost rights":                {func(r *rig) { r.ok(CmdFollowRights, FollowRights{Lost: []string{"token:ci", "token:gone"}}) }, "guest child ci grandchild"},
		"the first admin token": {func(r *rig) {
			r.issue("first", "", func(c *CreateToken) { c.Name = FirstAdminName })
			r.issue("automation", "token:first")
			r.ok(CmdRevokeToken, RevokeToken{"first"})
		}, ""},
		"a key that only has its name": {func(r *rig) {
			r.issue("first", "user:bob", func(c *CreateToken) { c.Name = FirstAdminName })
			r.issue("automation", "token:first")
			r.ok(CmdRevokeToken, RevokeToken{"first"})
		}, "automation"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newIssuerRig(t, FeatureLevel)
			c.change(r)
			r.wantSuspended(c.want)
		})
	}
}

func TestSuspensionEndsWithItsLastCause(t *testing.T) {
	r := newIssuerRig(t, FeatureLevel)
	admit := AdmitNode{TokenID: "spot", Hash: [32]byte{1}, Node: "n2"}
	r.setDisabled("user:bob", "ann", true)
	if code := r.do(CmdAdmitNode, admit).Code; code != CodeForbidden {
		t.Errorf("a suspended join token gets %v", code)
	}
	r.ok(CmdFollowRights, FollowRights{Lost: []string{"token:ci", "token:child"}})
	r.setDisabled("user:bob", "ann", false)
	r.ok(CmdAdmitNode, admit)
	r.wantSuspended("guest child ci grandchild")
	r.ok(CmdFollowRights, FollowRights{Regained: []string{"token:ci"}})
	r.wantSuspended(belowCI)
	r.ok(CmdFollowRights, FollowRights{Regained: []string{"token:child"}})
	r.wantSuspended("")

	r.ok(CmdRevokeToken, RevokeToken{"ci"})
	r.setDisabled("user:bob", "ann", true)
	r.setDisabled("user:bob", "ann", false)
	r.wantSuspended(belowCI)
	r.ok(CmdTransferKeys, TransferKeys{Keys: []string{"token:child", "token:grandchild", "invitation:guest", "token:laptop"}, To: "user:bob"})
	r.ok(CmdDeleteUser, DeleteUser{Name: "ann"})
	r.wantSuspended("spot")
	r.ok(CmdRevokeToken, RevokeToken{"child"}) // what moved with it is still its own
	r.wantSuspended("guest grandchild spot")
	r.ok(CmdAdmitIdentity, AdmitIdentity{"ann"})
	r.record("suspensions")
}

func TestKeysGoOnlyToWhoCanAnswerForThem(t *testing.T) {
	r := newIssuerRig(t, FeatureLevel)
	moved := r.ok(CmdTransferKeys, TransferKeys{Keys: []string{"token:ci", "token:child", "token:spot"}, To: "token:child"})
	if origin, _ := TokenOrigins.Get(r.s, "spot"); moved.Count != 1 || origin.Creator != "token:child" {
		t.Errorf("%d moved, and spot is %+v; want neither the recipient nor its creator to move", moved.Count, origin)
	}
	r.setDisabled("user:bob", "ann", true)
	for _, to := range []string{"user:ann", "user:nobody", "token:child", "token:laptop", "token:spot", "deleted:ann"} {
		if code := r.do(CmdTransferKeys, TransferKeys{Keys: []string{"token:ci"}, To: to}).Code; code != CodeNotFound {
			t.Errorf("a transfer to %s gets %v", to, code)
		}
	}
	r.wantSuspended(allKeys)
}

func TestSuspensionGoesWithItsKey(t *testing.T) {
	r := newIssuerRig(t, FeatureLevel)
	r.ok(CmdPutNamespace, PutNamespace{Name: "lab"})
	r.issue("confined", "user:ann", withTerms(TokenTerms{Namespace: "lab"}))
	r.ok(CmdDeleteUser, DeleteUser{Name: "ann"})
	r.ok(CmdDeleteNamespace, DeleteNamespace{Name: "lab"})
	r.ok(CmdRevokeToken, RevokeToken{"spot"})
	guest, _ := Users.Get(r.s, "guest")
	guest.Invitation = &Invitation{By: "user:bob", Expires: guest.Invitation.Expires + 1}
	r.ok(CmdPutUser, PutUser{User: guest, IfRevision: guest.Revision})
	r.wantSuspended("child ci grandchild")
}

func TestUpgradeSuspendsNoKey(t *testing.T) {
	r := newIssuerRig(t, SuspensionLevel-1)
	r.ok(CmdRevokeToken, RevokeToken{"ci"})
	r.setDisabled("user:bob", "ann", true)
	r.ok(CmdSetFeatureLevel, SetFeatureLevel{FeatureLevel})
	r.setDisabled("user:bob", "ann", true) // as any other change of the user
	r.wantSuspended("")
	ann, _ := Users.Get(r.s, "ann")
	r.ok(CmdPutUser, PutUser{User: ann, IfRevision: ann.Revision, Disables: true})
	r.wantSuspended(belowCI + " spot")
}

// guards P7
func TestDeletedIdentityIsRefusedUntilAdmitted(t *testing.T) {
	r := newIssuerRig(t, FeatureLevel)
	again := PutUser{User: User{Name: "renamed", Issuer: "idp", Subject: "1", Revision: "1", Credentials: Sealed{KeyID: "k"}}}
	r.ok(CmdDeleteUser, DeleteUser{Name: "ann"})
	r.ok(CmdDeleteUser, DeleteUser{Name: "bob"})
	r.addUser(User{Name: "bob"})
	r.addUser(User{Name: "ann", Issuer: "idp", Subject: "2"})
	if code := r.do(CmdPutUser, again).Code; code != CodeForbidden {
		t.Errorf("a deleted identity gets %v", code)
	}
	if code := r.do(CmdAdmitIdentity, AdmitIdentity{"bob"}).Code; code != CodeNotFound {
		t.Errorf("admitting a user who had a password gets %v", code)
	}
	r.ok(CmdAdmitIdentity, AdmitIdentity{"ann"})
	r.ok(CmdPutUser, again)
}

func TestKeyOfTwoDisabledUsersWaitsForBoth(t *testing.T) {
	r := newIssuerRig(t, FeatureLevel)
	r.ok(CmdTransferKeys, TransferKeys{Keys: []string{"token:child"}, To: "user:bob"}) // ann is still behind its keys
	r.setDisabled("local:0", "ann", true)
	r.setDisabled("local:0", "bob", true)
	r.setDisabled("local:0", "bob", false)
	r.wantSuspended("guest ci grandchild spot")
	r.setDisabled("local:0", "ann", false)
	r.wantSuspended("")
}

func TestRestoreKeepsWhatBecameOfKeys(t *testing.T) {
	r := newIssuerRig(t, FeatureLevel)
	r.ok(CmdDeleteUser, DeleteUser{Name: "ann"})
	r.moveToNewCluster()
	r.wantSuspended("guest child ci grandchild")
	if _, refused := FindRefusedIdentity(r.s, "idp", "1"); !refused {
		t.Error("a new cluster admits ann")
	}
}
