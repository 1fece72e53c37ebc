package fsm

import (
	"testing"
	"time"
)

func TestRenewToken(t *testing.T) {
	r := newLatestRig(t, Limits{})
	in := func(d time.Duration) int64 { return r.s.Now() + int64(d) }
	for _, token := range []CreateToken{
		{ID: "key", Role: RoleSubmitter, Expires: in(time.Hour)},
		{ID: "expired", Role: RoleSubmitter, Expires: in(-time.Hour)},
		{ID: "everlasting", Role: RoleSubmitter},
		{ID: "machine", Role: RoleNode, Expires: in(time.Hour)},
	} {
		token.Hash = [32]byte{1}
		r.ok(CmdCreateToken, token)
	}
	for _, c := range []struct {
		id   string
		life time.Duration
		want Code
	}{
		{"key", time.Minute, CodeConflict},
		{"key", 2 * time.Hour, OK},
		{"expired", -time.Minute, CodeConflict},
		{"expired", time.Hour, OK},
		{"everlasting", 2 * time.Hour, CodeConflict},
		{"machine", 2 * time.Hour, CodeConflict},
		{"revoked", time.Hour, CodeNotFound},
	} {
		want, _ := r.s.TokenByID(c.id)
		renewal := RenewToken{ID: c.id, Expires: in(c.life)}
		if got := r.do(CmdRenewToken, renewal); got.Code != c.want {
			t.Errorf("%s for %v: %+v, want %v", c.id, c.life, got, c.want)
		}
		if c.want == OK {
			want.Expires = renewal.Expires
		}
		if got, _ := r.s.TokenByID(c.id); got != want {
			t.Errorf("%s for %v: the token is %+v, want %+v", c.id, c.life, got, want)
		}
	}
}

func TestRenewalKeepsToTheNamespacesShare(t *testing.T) {
	r := newLatestRig(t, Limits{Tokens: tenantShare})
	terms := &TokenTerms{Namespace: DefaultNamespace, Delegated: true}
	r.ok(CmdCreateToken, CreateToken{ID: "expired", Role: RoleViewer, Hash: [32]byte{1}, Expires: 1, Terms: terms})
	r.ok(CmdCreateToken, CreateToken{ID: "live", Role: RoleViewer, Hash: [32]byte{2}, Terms: terms})
	if got := r.do(CmdRenewToken, RenewToken{ID: "expired", Expires: r.s.Now() + int64(time.Hour)}); got.Code != CodeConflict {
		t.Errorf("got %+v", got)
	}
}
