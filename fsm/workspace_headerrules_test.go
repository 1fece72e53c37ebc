package fsm

import (
	"slices"
	"testing"
)

func headerRules(workspace, owner, headers string) HeaderRules {
	return HeaderRules{
		Namespace: DefaultNamespace, Workspace: workspace, Owner: owner,
		Hosts: []string{"example.com:443"}, Headers: Sealed{KeyID: "k", Data: []byte(headers)},
	}
}

// wantHeaders takes "" if no rules apply to the workspace dev.
func (r *rig) wantHeaders(when, want string) {
	r.t.Helper()
	rules, apply := HeaderRulesOf(r.s, devKey)
	if apply != (want != "") || apply && (string(rules.Headers.Data) != want || !slices.Equal(rules.Hosts, []string{"example.com:443"})) {
		r.t.Fatalf("%s: %+v (they apply: %v), want %q", when, rules, apply, want)
	}
}

// guards P7
func TestHeaderRulesApplyOnlyToTheirOwnersWorkspace(t *testing.T) {
	r := newSessionRig(t)
	r.ok(CmdPrepareHeaderRules, headerRules("dev", "user:alice", "first"))
	r.wantHeaders("before the workspace", "")
	r.play(turn{"a change before the workspace", CmdChangeHeaderRules, headerRules("dev", "user:alice", "early"), CodeNotFound})
	id := r.openDev()
	r.play(
		turn{"somebody else's rules", CmdPrepareHeaderRules, headerRules("dev", "user:bob", "bob's"), OK},
		turn{"a late withdrawal", CmdPrepareHeaderRules, HeaderRules{Namespace: DefaultNamespace, Workspace: "dev"}, OK},
		turn{"somebody else's change", CmdChangeHeaderRules, headerRules("dev", "user:bob", "bob's"), CodeNotFound},
	)
	r.wantHeaders("after what has no effect", "first")

	change := headerRules("dev", "user:alice", "second")
	change.Hosts = []string{"example.org:443"}
	r.ok(CmdChangeHeaderRules, change)
	r.wantHeaders("after a change", "second")

	r.ok(CmdCancel, Cancel{[]TaskID{id}})
	r.ok(CmdTransferWorkspace, TransferWorkspace{Key: devKey, Task: id, From: "user:alice", To: "user:bob"})
	r.wantHeaders("after a transfer", "")
	r.play(turn{"the former owner's change", CmdChangeHeaderRules, change, CodeNotFound})
	r.ok(CmdDeleteWorkspace, DeleteWorkspace{Namespace: DefaultNamespace, Name: "dev"})
	if left := WorkspaceHeaderRules.List(r.s, ""); len(left) > 0 {
		t.Errorf("they outlast their workspace: %+v", left)
	}
}

func TestUnclaimedHeaderRulesGo(t *testing.T) {
	r := newSessionRig(t)
	prepare := func(workspace string) { r.ok(CmdPrepareHeaderRules, headerRules(workspace, "user:alice", "h")) }
	prepare("dev")
	prepare("lost")
	r.openDev()
	r.now += second
	prepare("recent")
	prepare("withdrawn")
	r.ok(CmdPrepareHeaderRules, HeaderRules{Namespace: DefaultNamespace, Workspace: "withdrawn"})
	r.now += int64(unclaimedRulesLife)
	prepare("new")
	var left []string
	for _, rules := range WorkspaceHeaderRules.List(r.s, "") {
		left = append(left, rules.Workspace)
	}
	if !slices.Equal(left, []string{"dev", "new", "recent"}) {
		t.Errorf("there are rules for %q", left)
	}
}

// guards P10
func TestHeaderRulesAreBounded(t *testing.T) {
	r := newSessionRig(t)
	r.setQuota("team", Quota{})
	with := func(change func(*HeaderRules)) HeaderRules {
		rules := headerRules("dev", "user:alice", "h")
		change(&rules)
		return rules
	}
	r.play(
		turn{"too many hosts", CmdPrepareHeaderRules, with(func(h *HeaderRules) { h.Hosts = make([]string, MaxHeaderHosts+1) }), CodeInvalid},
		turn{"too many bytes", CmdPrepareHeaderRules, with(func(h *HeaderRules) { h.Headers.Data = make([]byte, 2*MaxHeaderRulesBytes) }), CodeInvalid},
		turn{"a dropped key", CmdPrepareHeaderRules, with(func(h *HeaderRules) { h.Headers.KeyID = "gone" }), CodeConflict},
		turn{"no namespace", CmdPrepareHeaderRules, with(func(h *HeaderRules) { h.Namespace = "gone" }), CodeNotFound},
	)
	for i := range maxHeaderRules {
		WorkspaceHeaderRules.Put(r.s.m, HeaderRules{Namespace: "team", Workspace: TaskID(i).String(), SetAt: r.now})
	}
	r.play(
		turn{"a full namespace", CmdPrepareHeaderRules, with(func(h *HeaderRules) { h.Namespace = "team" }), CodeConflict},
		turn{"its neighbour", CmdPrepareHeaderRules, with(func(h *HeaderRules) { h.Hosts = make([]string, MaxHeaderHosts) }), OK},
	)
}
