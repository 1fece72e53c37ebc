package hostgroups

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/security/keyring"
	"holdfast/sandbox"
)

// useDirectory makes the host know ada and group 4100. The script stands for 'id -G ada'.
func useDirectory(t *testing.T, id string) {
	dir := t.TempDir()
	for name, script := range map[string]string{
		"getent": `case "$*" in
			"passwd -- ada" | "passwd -- 4001") echo ada:x:4001:4001::/home/ada:/bin/sh ;;
			"group -- 4100") echo lab:x:4100: ;;
			*) exit 2 ;;
			esac`,
		"id": `[ "$*" = "-G -- ada" ] || exit 1; ` + id,
	} {
		if err := os.WriteFile(dir+"/"+name, []byte("#!/bin/sh\n"+script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":/usr/bin:/bin")
}

func TestAttemptLosesGroupsAndGainsNone(t *testing.T) {
	bound := []sandbox.Group{{ID: 4001}, {ID: 4100}, {ID: 4200}}
	for _, c := range []struct {
		name      string
		uid       uint32
		id, fault string
		kept      int
	}{
		{"ada", 4001, "echo 4001 4200 4100 27", "", 3},
		{"ada", 4001, "echo 4001 4100 4300", "", 2},
		{"renamed", 4001, "echo 4001", "", 1},
		{"ada", 4002, "echo 4001", "does not know", 3},
		{"ada", 4001, "echo 4100 4200", "primary group 4001", 3},
		{"ada", 4001, "echo 4001; exit 1", "cannot be looked up", 3},
	} {
		useDirectory(t, c.id)
		account := &sandbox.HostAccount{Name: c.name, UID: c.uid, Groups: slices.Clone(bound)}
		lost, err := new(Service).reduce(t.Context(), account)
		if (err == nil) != (c.fault == "") || err != nil && !strings.Contains(err.Error(), c.fault) {
			t.Errorf("%+v: %v", c, err)
		}
		if !slices.Equal(account.Groups, bound[:c.kept]) || len(lost) != len(bound)-c.kept {
			t.Errorf("%+v: it keeps %v, and loses %v", c, account.Groups, lost)
		}
	}
}

func TestSilentDirectoryIsAnError(t *testing.T) {
	useDirectory(t, "echo 4001; exec sleep 60")
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if groups, err := groupsOf(ctx, "ada", 4001); err == nil || !strings.Contains(err.Error(), "does not respond") {
		t.Errorf("got %v, %v", groups, err)
	}
}

func TestStaleBindingIsNamedWhereTheHostKnowsBoth(t *testing.T) {
	now := time.Now()
	s := &Service{host: &feature.Host{Now: func() time.Time { return now }, Outcomes: outcome.NewTracker(time.Now)}, watched: map[string]*binding{}}
	groups := []fsm.HostGroup{{ID: 4100}, {ID: 4200}}
	s.watch("user:ada", &fsm.HostAccount{Name: "ada", UID: 4001, Group: fsm.HostGroup{ID: 4001}, Groups: groups})
	s.watch("user:bob", &fsm.HostAccount{Name: "bob", UID: 4002, Group: fsm.HostGroup{ID: 4002}, Groups: groups})
	const named = "user:ada in group 4100"
	for _, step := range []struct {
		after    time.Duration
		id, want string
	}{
		{0, "echo 4001", named}, {recheckAfter, "exit 1", named}, {recheckAfter, "echo 4001 4100", ""},
		{0, "echo 4001", ""}, {recheckAfter, "echo 4001", named}, {forgetAfter, "echo 4001", ""},
	} {
		useDirectory(t, step.id)
		now = now.Add(step.after)
		for range 2 {
			if err := s.compare(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		got := ""
		for _, f := range s.host.Outcomes.Failures() {
			got += f.Subject
		}
		if got != step.want {
			t.Errorf("%+v: the status names %q", step, got)
		}
	}
}

func TestFindingEndsWhenTheHostForgetsTheAccount(t *testing.T) {
	useDirectory(t, "exit 1")
	b := &binding{account: fsm.HostAccount{Name: "bob", UID: 4002}, stale: []string{"user:bob in group 4100"}}
	b.check(t.Context())
	if len(b.stale) > 0 {
		t.Errorf("it still names %q", b.stale)
	}
}

func TestGroupThatAnAdminAddedIsNotStale(t *testing.T) {
	account := &fsm.HostAccount{Name: "ada", UID: 4001, Group: fsm.HostGroup{ID: 4001}, Groups: []fsm.HostGroup{{ID: 4100}}}
	for atBinding, warns := range map[string]bool{"echo 4001": false, "echo 4001 4100": true, "exit 1": true} {
		useDirectory(t, atBinding)
		state, key := statetest.New(t), keyring.NewKey()
		state.Must(fsm.CmdRotateKey, key)
		user := fsm.User{Name: "ada", Revision: "1", Credentials: fsm.Sealed{KeyID: key.ID}, HostAccount: account}
		user.ExtraHostGroups = NotGiven(t.Context(), account)
		state.Must(fsm.CmdPutUser, fsm.PutUser{User: user})
		s := &Service{host: state.Host(), watched: map[string]*binding{}}
		useDirectory(t, "echo 4001")
		if err := s.compare(t.Context()); err != nil {
			t.Fatal(err)
		}
		fromWorker := outcome.Failure{Code: Stale.Code, Subject: "user:ada in group 4100"}
		if got := s.host.Outcomes.Failures(); (len(got) > 0) != warns || Corrected(s.host, fromWorker) == warns {
			t.Errorf("bound while the host said %q: a server reports %v, and drops a worker's report: %v", atBinding, got, Corrected(s.host, fromWorker))
		}
	}
}
