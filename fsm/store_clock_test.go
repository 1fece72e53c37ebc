package fsm

import (
	"slices"
	"testing"
	"time"
)

const (
	oneMinute = int64(time.Minute)
	oneHour   = int64(time.Hour)
	twoDays   = 48 * oneHour
)

func TestAGapHoldsDeletions(t *testing.T) {
	for name, tc := range map[string]struct {
		command CommandType
		body    any
		deleted bool
	}{
		"an outage":    {CmdAcceptGap, AcceptGap{GapTo: epoch + twoDays}, true},
		"another gap":  {CmdAcceptGap, AcceptGap{GapTo: epoch + oneHour}, false},
		"a fast clock": {CmdSetTime, SetTime{To: epoch + oneMinute}, false},
		"some of each": {CmdSetTime, SetTime{To: epoch + 30*oneHour}, false},
	} {
		r := newLatestRig(t, Limits{})
		start := r.startCommand("user:alice", 0)
		start.Options = WorkspaceOptions{TTL: new(24 * time.Hour), Delete: new(true)}
		r.ok(CmdStartWorkspace, start)
		r.now += twoDays
		if got := r.s.AgeTime(r.now); got != epoch {
			t.Errorf("before a batch records the gap, things have aged by %v", time.Duration(got-epoch))
		}
		expire := UpdateWorkspace{Key: "default/dev", CreatedAt: epoch, Expire: true}
		r.ok(CmdUpdateWorkspace, expire)
		r.do(tc.command, tc.body)
		r.ok(CmdUpdateWorkspace, expire) // fails if the first one deleted it
		if deleted := Workspaces.Len(r.s) == 0; deleted != tc.deleted {
			t.Errorf("%s: deleted is %v", name, deleted)
		}
		replay(t, r, len(r.log)-2)
	}
}

func TestSettingTheTimeBackRevivesNoCredential(t *testing.T) {
	r := newSessionRig(t)
	create := func(id string, expires int64, terms *TokenTerms) {
		r.ok(CmdCreateToken, CreateToken{ID: id, Role: RoleViewer, Hash: [32]byte{1}, Expires: expires, Terms: terms})
	}
	create("expired", epoch+oneHour, nil)
	create("long", epoch+2*twoDays, nil)
	create("rotated", 0, &TokenTerms{RotateEvery: 24 * time.Hour})
	r.ok(CmdRotateToken, RotateToken{ID: "rotated", Hash: [32]byte{2}, Overlap: time.Hour})
	r.ok(CmdCreateSession, testSession(1))
	r.now += twoDays
	create("new", r.now+oneHour, nil)
	r.now += second
	r.ok(CmdPutUser, PutUser{User: User{Name: "v", Revision: "1", Epoch: "1", Credentials: Sealed{KeyID: "k"}, Invitation: &Invitation{By: "x", Expires: r.now}}})

	now := epoch + oneMinute
	r.ok(CmdSetTime, SetTime{To: now})
	for id, want := range map[string]int64{"expired": now, "long": epoch + 2*twoDays, "rotated": 0, "new": now + oneHour - second} {
		if got, _ := tokens.Get(r.s, id); got.Expires != want {
			t.Errorf("token %s ends in %v", id, time.Duration(got.Expires-now))
		}
	}
	if got, _ := tokens.Get(r.s, "rotated"); got.Rotation.PreviousUntil > now || TokenView(got).RotationDue() > now {
		t.Errorf("a replaced or overdue secret works again: %+v", got.Rotation)
	}
	user, _ := Users.Get(r.s, "v")
	if Sessions.Len(r.s) > 0 || user.Invitation.Expires > now {
		t.Errorf("%d sessions are left, and the invitation is %+v", Sessions.Len(r.s), user.Invitation)
	}
	if earlier, _ := tokens.Get(r.s, "new"); earlier.CreatedAt >= user.CreatedAt || user.CreatedAt > now {
		t.Errorf("the token is of %d, and the later user of %d", earlier.CreatedAt, user.CreatedAt)
	}
	replay(t, r, len(r.log)-1)
}

func TestSettingTheTimeBackKeepsTimers(t *testing.T) {
	r := newLatestRig(t, Limits{})
	r.now += twoDays
	queued := r.submit(Shape{QueueTimeout: time.Minute})
	alert := RaiseAlert{Alert: Alert{Rule: "r", JSON: "{}"}, Dedup: time.Minute}
	r.ok(CmdRaiseAlert, alert)
	r.ok(CmdRecordPruning, Pruning{Namespace: DefaultNamespace, Before: r.now})
	r.ok(CmdSetTime, SetTime{To: epoch})

	r.now += oneMinute - second // the stamps go on from where they were
	r.ok(CmdTick, nil)
	if r.s.Now() != epoch+oneMinute-second || r.task(queued).State != Queued || ClockOf(r.s).Held() {
		t.Fatalf("after %v, the task is %v and the clock %+v", time.Duration(r.s.Now()-epoch), r.task(queued).State, ClockOf(r.s))
	}
	r.now += 2 * second
	r.ok(CmdTick, nil)
	if r.task(queued).State != Expired || alert.Duplicate(r.s, r.s.Now()) {
		t.Errorf("a timer still waits for the old time; the task is %v", r.task(queued).State)
	}
	if p, _ := Prunings.Get(r.s, DefaultNamespace); p.Before > epoch {
		t.Error("an earlier prune reaches the output of new tasks")
	}
	replay(t, r, len(r.log)-2)
}

func TestSettingTheTimeBackRepeatsNoTick(t *testing.T) {
	const soon, early = epoch + oneMinute, epoch + twoDays
	for deleted, want := range map[bool][]int64{
		false: {early, soon, early + oneMinute},
		true:  {early + oneMinute}, // the deleted job may have been of any tick
	} {
		r := newLatestRig(t, Limits{})
		r.ok(CmdCreateSchedule, Schedule{Name: "s", Plan: planOf(r.step("a", 1)), Rules: ScheduleRules{Overlap: OverlapAllow}, NextAt: soon})
		ref := ScheduleRef{"default/s", epoch}
		fire := func(due, at int64) {
			r.ok(CmdFireSchedule, FireSchedule{Ref: ref, Due: due, At: at, Next: at + oneMinute})
		}
		r.now = early
		fire(soon, early)
		if deleted {
			Jobs.Delete(r.s.m, JobID(1).Key())
		}
		r.ok(CmdSetTime, SetTime{To: epoch + 10*second})
		fire(early+oneMinute, early+oneMinute) // was under way
		r.ok(CmdReplanSchedule, ReplanSchedule{Ref: ref, Due: early + oneMinute, Next: soon})
		fire(soon, soon)
		fire(soon+oneMinute, early)
		fire(early+oneMinute, early+oneMinute)
		var ticks []int64
		for _, j := range slices.Backward(Jobs.List(r.s, "")) {
			ticks = append(ticks, j.ScheduledAt)
		}
		if !slices.Equal(ticks, want) {
			t.Errorf("with a deleted job (%v), the ticks are %v, want %v", deleted, ticks, want)
		}
	}
}
