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
