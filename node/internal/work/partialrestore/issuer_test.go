package partialrestore

import (
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
)

func TestKeyGoesOnlyToAnIssuerWhoHoldsItsRights(t *testing.T) {
	r := newLab(t)
	for _, name := range []string{"boss", "left", "off"} {
		r.addUser(name)
		r.do(fsm.CmdBind, fsm.Binding{Subject: "user:" + name, Namespace: fsm.AllNamespaces, Role: "admin"})
	}
	keys := map[string]fsm.Role{"admin": fsm.RoleAdmin, "bound": fsm.RoleViewer, "viewer": fsm.RoleViewer}
	for id, role := range keys {
		r.do(fsm.CmdCreateToken, fsm.CreateToken{ID: id, Role: role, Hash: [32]byte{3}, Creator: "local:root"})
	}
	r.do(fsm.CmdBind, fsm.Binding{Subject: "token:bound", Namespace: "lab", Role: "operator"})
	r.backUp()
	for id := range keys {
		r.do(fsm.CmdRevokeToken, fsm.RevokeToken{ID: id})
	}
	off, _ := fsm.Users.Get(r, "off")
	off.Disabled, off.Revision = true, "2"
	r.do(fsm.CmdPutUser, fsm.PutUser{User: off, IfRevision: "1"})

	check := func(names, owner, want string) {
		t.Helper()
		req := client.PartialRestore{Only: strings.Fields(names), Owner: owner}
		p, err := newPlan(compare(r.State.State, r.saved, r.key()), req, fsm.DefaultNamespace, nil, reservation{})
		r.ok(err)
		err = p.checkNewIssuer(&pipeline.Pipeline{State: r.State.State})
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s for %s gets %v, want %q", names, owner, err, want)
		}
	}
	check("token:admin", "user:boss", "")
	check("token:viewer", "user:ada", "")
	check("token:admin", "user:ada", "does not hold all")
	check("token:bound", "user:ada", "does not hold all")
	check("token:viewer", "user:off", "cannot be the issuer")

	// The issuer may come back in the same request.
	r.do(fsm.CmdCreateToken, fsm.CreateToken{ID: "parent", Role: fsm.RoleAdmin, Hash: [32]byte{4}, Creator: "local:root"})
	r.do(fsm.CmdCreateToken, fsm.CreateToken{ID: "orphan", Role: fsm.RoleAdmin, Hash: [32]byte{5}, Creator: "token:parent"})
	r.backUp()
	r.do(fsm.CmdRevokeToken, fsm.RevokeToken{ID: "orphan"})
	r.do(fsm.CmdRevokeToken, fsm.RevokeToken{ID: "parent"})
	r.do(fsm.CmdDeleteUser, fsm.DeleteUser{Name: "left"})
	check("user:left token:orphan", "user:left", "")
}

func TestPersonalTokenGetsNoOtherUser(t *testing.T) {
	r := newLab(t)
	r.addUser("bob")
	r.do(fsm.CmdRevokeToken, fsm.RevokeToken{ID: "mine"})
	r.refuses(client.PartialRestore{Only: []string{"token:mine"}, Owner: "user:bob"}, "would let them act as user:bob")
	r.restore(client.PartialRestore{Only: []string{"token:mine"}, Owner: "user:ada"})
}
