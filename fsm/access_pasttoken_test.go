package fsm

import (
	"fmt"
	"testing"
)

func TestPastTokensAreBounded(t *testing.T) {
	const bound = 4
	r := newLatestRig(t, Limits{Tokens: bound})
	for i := range bound + 1 {
		id := fmt.Sprint(bound - i)
		r.now += second
		r.issue(id, "")
		r.ok(CmdRotateToken, RotateToken{ID: id, Hash: [32]byte{2}})
		r.ok(CmdRevokeToken, RevokeToken{ID: id})
	}
	r.issue("never rotated", "")
	r.ok(CmdRevokeToken, RevokeToken{ID: "never rotated"})
	for i := range bound + 1 {
		if known := LastSecretOf(r.s, TokenView{ID: fmt.Sprint(i)})[0] == 2; known != (i < bound) {
			t.Errorf("token %d is remembered: %v; want all but the one that was rotated first", i, known)
		}
	}
}

func TestTenantCannotPushOutOthersPastTokens(t *testing.T) {
	const bound = 4
	for name, terms := range map[string]TokenTerms{"a namespace's": {Namespace: "lab"}, "personal": {Personal: true, Namespace: DefaultNamespace}} {
		r := newLatestRig(t, Limits{Tokens: bound})
		r.rotateKey("k")
		r.ok(CmdPutNamespace, PutNamespace{Name: "lab"})
		r.addUser(User{Name: "ann"})
		r.addUser(User{Name: "bob"})
		end := func(id, creator string, terms TokenTerms) {
			r.now += second
			r.issue(id, creator, withTerms(terms), func(c *CreateToken) { c.Role = RoleNone })
			r.ok(CmdRotateToken, RotateToken{ID: id, Hash: [32]byte{2}})
			r.ok(CmdRevokeToken, RevokeToken{ID: id})
		}
		end("unconfined", "user:ann", TokenTerms{})
		end("confined", "user:ann", TokenTerms{Namespace: DefaultNamespace})
		for i := range 2 * bound {
			creator := "user:ann"
			if terms.Personal {
				creator = "user:bob"
			}
			end(fmt.Sprint(i), creator, terms)
		}
		for _, id := range []string{"unconfined", "confined"} {
			if LastSecretOf(r.s, TokenView{ID: id})[0] != 2 {
				t.Errorf("%s tokens have pushed out the %s one", name, id)
			}
		}
	}
}

func TestRestoreKeepsTheBoundOnPastTokens(t *testing.T) {
	source, r := newRigAt(t, FeatureLevel), newRigAt(t, FeatureLevel)
	bound := r.s.m.limits.Tokens
	pastTokens.Put(source.s.m, pastToken{ID: "a", Tenant: "lab"})
	pastTokens.Put(source.s.m, pastToken{ID: "b", Tenant: "lab"})
	for i := range bound {
		pastTokens.Put(r.s.m, pastToken{ID: fmt.Sprint(i), RotatedAt: 1})
	}
	r.mustRestore(source)
	if _, kept := pastTokens.Get(r.s, "a"); !kept || pastTokens.Len(r.s) != bound {
		t.Errorf("%d are remembered, want %d; the backup's among them: %v", pastTokens.Len(r.s), bound, kept)
	}
}
