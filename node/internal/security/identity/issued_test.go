package identity

import (
	"strings"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/auth"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/security/sso"
)

func (r *rig) issueKey(id, creator string, role fsm.Role) {
	r.state.Must(fsm.CmdCreateToken, fsm.CreateToken{ID: id, Creator: creator, Role: role, Hash: [32]byte{1}})
}

func (r *rig) wantWorking(want bool, ids ...string) {
	r.t.Helper()
	for _, id := range ids {
		if err := r.ActAs(&pipeline.Caller{Principal: "token:" + id}, 0); (err == nil) != want {
			r.t.Fatalf("token %s gets %v", id, err)
		}
	}
}

func (r *rig) setRole(change RightsChange, name, role string) {
	r.t.Helper()
	r.ok(errOf(r.ChangeRights(r.t.Context(), change, func() error {
		return errOf(r.UpdateUser(r.t.Context(), change.Caller, name, client.UserUpdate{Role: &role}))
	})))
}

func TestOnlyRightsThatTheIssuerHeldCount(t *testing.T) {
	r := newRig(t)
	r.user("ann", "viewer")
	r.issueKey("more", "user:ann", fsm.RoleAdmin) // as after a transfer, or a binding by somebody else
	r.setRole(RightsChange{Caller: r.admin}, "ann", "operator")
	r.wantWorking(true, "more")
	r.setRole(RightsChange{Caller: r.admin}, "ann", "viewer")
	r.wantWorking(false, "more")
}

// guards P7
func TestCallerTakesOverOnlyWhatItHolds(t *testing.T) {
	r := newRig(t)
	r.user("ann", "operator")
	caller, err := r.callerOf(r.user("bob", "operator"))
	r.ok(err)
	r.issueKey("same", "user:ann", fsm.RoleOperator)
	r.issueKey("more", "user:ann", fsm.RoleAdmin)
	r.setRole(RightsChange{Caller: caller, TransferKeys: true}, "ann", "viewer")
	r.wantWorking(true, "same")
	r.wantWorking(false, "more")
}

// guards P7
func TestKeyOfARequestThatWasUnderWayIsWithheld(t *testing.T) {
	for name, update := range map[string]client.UserUpdate{"demoted": {Role: new("viewer")}, "disabled": {Disabled: new(true)}, "signed out": {SignOut: true}} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			ann, err := r.callerOf(r.user("ann", "admin"))
			r.ok(err)
			r.ok(errOf(r.Invite(t.Context(), ann, client.InvitationRequest{Name: "early", Role: "admin"})))
			r.ok(errOf(r.UpdateUser(t.Context(), r.admin, "ann", update)))
			r.refused(client.CodeForbidden, errOf(r.Invite(t.Context(), ann, client.InvitationRequest{Name: "late", Role: "admin"})))
		})
	}
}

func TestReplacedSecretTransfersNoKeys(t *testing.T) {
	const id = "aaaaaaaaaa"
	r := newRig(t)
	r.user("ann", "admin")
	r.issueKey("spare", "user:ann", fsm.RoleAdmin)
	bearer := func(letter string) string { return "hf_" + id + "_" + strings.Repeat(letter, 51) + "a" }
	hash := func(letter string) [32]byte {
		_, secret, err := auth.ParseToken(bearer(letter))
		r.ok(err)
		return secret.Hash()
	}
	r.state.Must(fsm.CmdCreateToken, fsm.CreateToken{ID: id, Role: fsm.RoleAdmin, Hash: hash("b")})
	r.state.Must(fsm.CmdRotateToken, fsm.RotateToken{ID: id, Hash: hash("c"), Overlap: time.Hour, Request: fsm.RequestID{1}})
	callerWith := func(letter string) *pipeline.Caller {
		c := &pipeline.Caller{Principal: "token:" + id}
		c.Authorization = []string{"Bearer " + bearer(letter)}
		r.ok(r.ActAs(c, 0))
		return c
	}
	replaced, current := callerWith("b"), callerWith("c")
	r.refused(client.CodeForbidden, r.MayTransferKey(replaced, "token:spare"))
	r.refused(client.CodeForbidden, errOf(r.ChangeRights(t.Context(), RightsChange{Caller: replaced, TransferKeys: true}, func() error { return nil })))
	r.setRole(RightsChange{Caller: current, TransferKeys: true}, "ann", "viewer")
	r.wantWorking(true, "spare")
}

func TestKeysFollowWhatAProviderSaysAtSignIn(t *testing.T) {
	f := newFederated(t)
	f.provider.Rules = []sso.Rule{{Org: "staff", Role: "admin"}, {Org: "acme", Role: "viewer"}}
	f.set(providers.Name, map[string]sso.Provider{"github": f.provider})
	staff := person{developer.ID, developer.Login, "staff"}
	user := "user:" + f.signIn(staff).Username
	f.issueKey("admin", user, fsm.RoleAdmin)
	f.issueKey("viewer", user, fsm.RoleViewer)
	f.signIn(developer)
	f.wantWorking(false, "admin")
	f.wantWorking(true, "viewer")
	f.signIn(staff)
	f.wantWorking(true, "admin", "viewer")
}
