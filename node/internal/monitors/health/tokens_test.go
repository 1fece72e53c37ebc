package health

import (
	"strings"
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

func TestWarnsOnlyOfTokensInUseThatExpireSoon(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		life, left, unused time.Duration
		warns              bool
	}{
		"a week ahead":         {90 * day, 6 * day, time.Hour, true},
		"a weekly job":         {90 * day, day, 7 * day, true},
		"too early":            {90 * day, 8 * day, time.Hour, false},
		"abandoned":            {90 * day, day, 9 * day, false},
		"expired":              {90 * day, -time.Hour, 2 * time.Hour, false},
		"new, for a week":      {7 * day, 6 * day, time.Hour, false},
		"ending, after a week": {7 * day, day, time.Hour, true},
		"for one run":          {time.Hour, time.Minute, time.Minute, false},
	} {
		state := statetest.New(t)
		expires := state.Time.Add(c.life)
		now := expires.Add(-c.left)
		state.Must(fsm.CmdCreateToken, fsm.CreateToken{ID: "key", Role: fsm.RoleSubmitter, Hash: [32]byte{1}, Expires: expires.UnixNano()})
		state.Must(fsm.CmdAddTokenUsage, fsm.AddTokenUsage{Usage: []fsm.TokenUsage{{ID: "key", Count: 1, LastUsed: now.Add(-c.unused).UnixNano()}}})
		f := &facts{expiringTokens: expiringTokens(state.State, now)}
		p := tokenExpiring(f, Viewer{})
		if (p != nil) != c.warns {
			t.Errorf("%s: got %+v", name, p)
		}
		if p != nil && (len(p.Subjects) > 0 || strings.Contains(p.Summary+p.Next, "key")) {
			t.Errorf("%s: a viewer learns the token: %+v", name, p)
		}
	}
}

func TestIdleTokenWithAVolumeIsInUse(t *testing.T) {
	state := statetest.New(t)
	expires := state.Time.Add(30 * 24 * time.Hour)
	for _, id := range []string{"owner", "other"} {
		state.Must(fsm.CmdCreateToken, fsm.CreateToken{ID: id, Role: fsm.RoleSubmitter, Hash: [32]byte{1}, Expires: expires.UnixNano()})
	}
	if _, err := state.Propose(t.Context(), "token:owner", fsm.CmdCreateVolume, fsm.CreateVolume{Namespace: fsm.DefaultNamespace, Name: "data", LimitBytes: 1 << 30}); err != nil {
		t.Fatal(err)
	}
	if got := expiringTokens(state.State, expires.Add(-time.Hour)); len(got) != 1 || got[0].ID != "owner" {
		t.Errorf("got %+v", got)
	}
}
