package identity

import (
	"testing"

	"github.com/go-webauthn/webauthn/webauthn"

	"holdfast/client"
	"holdfast/fsm"
)

func TestRestoredUserLacksWhatWasReplaced(t *testing.T) {
	update := func(change client.UserUpdate) func(*enrolled) {
		return func(e *enrolled) { e.ok(errOf(e.UpdateUser(e.t.Context(), e.admin, "ann", change))) }
	}
	for name, c := range map[string]struct {
		later func(*enrolled)
		want  Dropped
	}{
		"a sign-in":      {func(e *enrolled) { e.ok(e.answer(e.challenge(), client.MFATOTP, e.nextCode())) }, Dropped{}},
		"a new password": {update(client.UserUpdate{Password: new("another horse and its battery")}), Dropped{Password: true}},
		"a reset":        {update(client.UserUpdate{ResetMFA: true}), Dropped{Password: true, Factors: true}},
		"a used code":    {func(e *enrolled) { e.ok(e.answer(e.challenge(), client.MFARecovery, e.recovery[0])) }, Dropped{Password: true, Factors: true}},
	} {
		e := newEnrolled(t)
		saved, _ := fsm.Users.Get(e.state, "ann")
		c.later(e)
		e.ok(errOf(e.DeleteUser(t.Context(), e.admin, "ann")))
		a, err := e.unseal(saved)
		e.ok(err)
		if got := a.dropOutdated(fsm.LastCredentialsOf(e.state, saved)); got != c.want {
			t.Errorf("after %s: %+v, want %+v", name, got, c.want)
		}
		left := len(a.Factors) + len(a.Enrolled) + len(a.Recovery)
		if (a.Password.Key == nil) != c.want.Password || (left == 0) != c.want.Factors {
			t.Errorf("after %s the account has %+v", name, a.credentials)
		}
	}
}

func TestWhichCredentialsCountAsChanged(t *testing.T) {
	with := func(f factor) *account {
		if f.Secret+f.Address == "" && f.Passkeys == nil {
			return &account{}
		}
		return &account{User: fsm.User{Factors: []string{"any"}}, credentials: credentials{Enrolled: map[string]factor{"any": f}}}
	}
	passkey := func(id string, uses uint32) factor {
		return factor{Passkeys: []webauthn.Credential{{ID: []byte(id), Authenticator: webauthn.Authenticator{SignCount: uses}}}}
	}
	for name, c := range map[string]struct {
		saved, last factor
		changed     bool
	}{
		"another authenticator": {factor{Secret: "a"}, factor{Secret: "b"}, true},
		"a first authenticator": {factor{}, factor{Secret: "b"}, true},
		"another address":       {factor{Address: "a"}, factor{Address: "b"}, true},
		"another passkey":       {passkey("a", 1), passkey("b", 1), true},
		"a passkey's use":       {passkey("a", 1), passkey("a", 2), false},
	} {
		if got := with(c.saved).dropOutdated(with(c.last).credentialIDs()); got != (Dropped{Factors: c.changed}) {
			t.Errorf("%s: %+v", name, got)
		}
	}
	if got := with(factor{Secret: "a"}).dropOutdated(fsm.CredentialIDs{}); got != (Dropped{}) {
		t.Errorf("without a record: %+v", got)
	}
}
