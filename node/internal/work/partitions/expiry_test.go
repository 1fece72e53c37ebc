package partitions

import (
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/security/keyring"
)

func TestExpiryGivesNotice(t *testing.T) {
	const day = 24 * time.Hour
	state, key := statetest.New(t), keyring.NewKey()
	state.Must(fsm.CmdRotateKey, key)
	sealed := fsm.Sealed{KeyID: key.ID}
	id := fsm.SessionPrefix("ada")
	state.Must(fsm.CmdPutUser, fsm.PutUser{User: fsm.User{Name: "ada", Revision: "1", Credentials: sealed}})
	state.Must(fsm.CmdCreateSession, fsm.CreateSession{Session: fsm.Session{ID: id, User: "ada", IdleTimeout: day, Lifetime: 7 * day, Record: sealed}})
	session, _ := fsm.Sessions.Get(state, id)
	start := time.Unix(0, session.CreatedAt)

	var signedIn, token, lasting pipeline.Caller
	signedIn.Session = id
	token.Token.CreatedAt, token.Token.Expires = start.UnixNano(), start.Add(366*day).UnixNano()
	for name, c := range map[string]struct {
		caller         *pipeline.Caller
		expires, warns time.Duration
	}{"sign-in": {&signedIn, day, 6 * day}, "token": {&token, 366 * day, 359 * day}} {
		for age, soon := range map[time.Duration]bool{c.warns - time.Minute: false, c.warns + time.Minute: true} {
			if got := Expiry(state, c.caller, start.Add(age)); got == nil || got.Soon != soon || got.At.Sub(start) != c.expires {
				t.Errorf("%s after %v: got %+v", name, age, got)
			}
		}
	}
	if got := Expiry(state, &lasting, start); got != nil {
		t.Errorf("a token without an end: got %+v", got)
	}
}
