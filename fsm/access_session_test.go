package fsm

import (
	"fmt"
	"testing"
	"time"
)

func newSessionRig(t *testing.T) *rig {
	r := newLatestRig(t, Limits{})
	r.rotateKey("k")
	r.ok(CmdPutUser, PutUser{User: User{Name: "u", Revision: "1", Epoch: "1", Credentials: Sealed{KeyID: "k"}}})
	return r
}

func testSession(n int) CreateSession {
	return CreateSession{Epoch: "1", Password: true, Session: Session{
		ID: fmt.Sprint(SessionPrefix("u"), n), User: "u", IdleTimeout: 24 * time.Hour, Lifetime: 7 * 24 * time.Hour, Record: Sealed{KeyID: "k"},
	}}
}

func TestRefreshRotation(t *testing.T) {
	type step struct {
		after   time.Duration
		token   byte
		code    Code
		outcome uint32
	}
	var week []step
	for i := range byte(7) {
		week = append(week, step{after: 23 * time.Hour, token: i})
	}
	for name, steps := range map[string][]step{
		"repeat":   {{}, {token: 1}, {14 * time.Second, 0, OK, RefreshRepeated}, {token: 2}},
		"reuse":    {{}, {16 * time.Second, 0, OK, RefreshReused}, {0, 1, CodeTokenBad, 0}},
		"idle":     {{24 * time.Hour, 0, CodeTokenBad, 0}},
		"lifetime": append(week, step{7 * time.Hour, 7, CodeTokenBad, 0}),
	} {
		r, create := newSessionRig(t), testSession(0)
		r.ok(CmdCreateSession, create)
		for i, s := range steps {
			r.now += int64(s.after)
			got := r.do(CmdRefreshSession, RefreshSession{create.Session.ID, [32]byte{s.token}, [32]byte{s.token + 1}, []byte("next"), 0})
			if got.Code != s.code || got.Count != s.outcome {
				t.Errorf("%s, step %d: %+v, want %+v", name, i, got, s)
			}
		}
		r.ok(CmdEndSessions, EndSessions{[]string{create.Session.ID}, true})
		if kept := Sessions.Len(r.s) == 1; kept != (name == "repeat") {
			t.Errorf("%s: kept by the sweep: %v", name, kept)
		}
	}
}

func TestRefreshAfterALostResponse(t *testing.T) {
	type step struct {
		after    time.Duration
		old, new byte
		outcome  uint32
	}
	var day []step
	for i := range byte(2 * maxRotations) {
		day = append(day, step{time.Minute, i, i + 1, RefreshRotated})
	}
	for name, c := range map[string]struct {
		grace time.Duration
		steps []step
	}{
		"lost twice":         {RefreshGrace, []step{{0, 0, 1, 0}, {time.Hour, 0, 2, RefreshReplaced}, {0, 0, 9, RefreshRepeated}, {time.Hour, 0, 3, RefreshReplaced}, {0, 3, 4, 0}}},
		"a second holder":    {RefreshGrace, []step{{0, 0, 1, 0}, {time.Minute, 0, 2, RefreshReplaced}, {0, 1, 3, RefreshReused}}},
		"successor was used": {RefreshGrace, []step{{0, 0, 1, 0}, {0, 1, 2, 0}, {time.Minute, 0, 3, RefreshReused}}},
		"longer grace":       {time.Hour, []step{{0, 0, 1, 0}, {time.Minute, 1, 2, 0}, {58 * time.Minute, 0, 9, RefreshRepeated}, {2 * time.Minute, 0, 9, RefreshReused}}},
		"many rotations":     {4 * time.Hour, day},
	} {
		r, create := newSessionRig(t), testSession(0)
		r.ok(CmdCreateSession, create)
		for i, s := range c.steps {
			r.now += int64(s.after)
			if got := r.ok(CmdRefreshSession, RefreshSession{create.Session.ID, [32]byte{s.old}, [32]byte{s.new}, []byte("next"), c.grace}); got.Count != s.outcome {
				t.Errorf("%s, step %d: outcome %d, want %d", name, i, got.Count, s.outcome)
			}
		}
	}
}

func TestLockoutExpires(t *testing.T) {
	r := newSessionRig(t)
	for _, want := range []uint32{NotLocked, NewlyLocked, AlreadyLocked} {
		r.now += 40 * second
		if got := r.ok(CmdCountFailure, CountFailure{"u", 2, time.Minute}); got.Count != want {
			t.Fatalf("outcome %d, want %d", got.Count, want)
		}
	}
	if r.do(CmdCreateSession, testSession(0)).Code != CodeTokenBad {
		t.Error("a locked user signed in")
	}
	r.now += 21 * second
	r.ok(CmdCreateSession, testSession(0))
}

func TestSessionsAreBoundedAndEndWithTheirEpoch(t *testing.T) {
	r := newSessionRig(t)
	for n := range maxSessionsPerUser + 1 {
		r.ok(CmdCreateSession, testSession(n))
	}
	if _, oldest := Sessions.Get(r.s, testSession(0).Session.ID); oldest || Sessions.Len(r.s) != maxSessionsPerUser {
		t.Errorf("%d sessions; oldest kept: %v", Sessions.Len(r.s), oldest)
	}
	reset := PutUser{IfRevision: "1", User: User{Name: "u", Revision: "2", Epoch: "2", Credentials: Sealed{KeyID: "k"}}}
	r.ok(CmdPutUser, reset)
	if Sessions.Len(r.s) != 0 || r.do(CmdCreateSession, testSession(0)).Code != CodeTokenBad {
		t.Error("a session or a sign-in survived the reset")
	}
	if r.do(CmdPutUser, reset).Code != CodeConflict {
		t.Error("a stale write was accepted")
	}
}
