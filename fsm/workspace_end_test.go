package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func (r *rig) as(principal string, kind CommandType, body any) {
	r.t.Helper()
	command, err := NewCommand(kind, RequestID{}, principal, body)
	if err != nil {
		r.t.Fatal(err)
	}
	r.batch(command)
}

func (r *rig) takeEvents() (lines []string) {
	for _, e := range LifecycleEvents.List(r.s, "") {
		lines = append(lines, fmt.Sprintf("%s %s/%s %s by %q: %s", e.Type, e.Namespace, e.Name, e.Reason, e.By, e.Detail))
		r.ok(CmdDropLifecycleEvents, DropLifecycleEvents{Through: e.At})
	}
	return lines
}

func TestWorkspaceEndSaysWhyAndWho(t *testing.T) {
	explain := func(r *rig, id TaskID, reason StopReason, by string) {
		r.ok(CmdExplainStop, ExplainStop{Key: "default/dev", Task: id, Reason: reason, By: by})
	}
	exit := func(r *rig, id TaskID) { r.report(id, 1, "n1", AttemptResult{Reason: EndExit, Message: "bye"}) }
	for want, end := range map[string]func(*rig, TaskID){
		`workspace.stopped default/dev requested by "user:bob": bye`: func(r *rig, id TaskID) {
			explain(r, id, StopRequested, "user:bob")
			exit(r, id)
			explain(r, id, StopDeadline, "") // too late
		},
		`workspace.stopped default/dev idle by "": bye`: func(r *rig, id TaskID) {
			explain(r, id, StopRequested, "user:bob") // which then failed
			explain(r, id, StopIdle, "")
			exit(r, id)
		},
		`workspace.stopped default/dev deadline by "": `: func(r *rig, id TaskID) {
			explain(r, id, StopDeadline, "")
			r.as("node:n1", CmdCancel, Cancel{Tasks: []TaskID{id}})
		},
		`workspace.stopped default/dev cancelled by "user:root": `: func(r *rig, id TaskID) {
			explain(r, id, StopRequested, "user:bob")
			r.as("user:root", CmdCancel, Cancel{Tasks: []TaskID{id}})
		},
		`workspace.stopped default/dev failed by "": no image`: func(r *rig, id TaskID) {
			r.report(id, 1, "n1", AttemptResult{Reason: EndStartFailed, Message: "no image"})
		},
		`workspace.stopped default/dev unknown by "": bye`: exit,
		`workspace.deleted default/dev requested by "user:root": `: func(r *rig, _ TaskID) {
			r.as("user:root", CmdDeleteWorkspace, DeleteWorkspace{Namespace: "default", Name: "dev"})
		},
		`workspace.deleted default/dev deadline by "": `: func(r *rig, _ TaskID) {
			w, _ := Workspaces.Get(r.s, "default/dev")
			r.ok(CmdUpdateWorkspace, UpdateWorkspace{Key: w.Key(), CreatedAt: w.CreatedAt, Options: WorkspaceOptions{TTL: new(time.Second), Delete: new(true)}})
			r.now += oneMinute
			r.as("node:n1", CmdUpdateWorkspace, UpdateWorkspace{Key: w.Key(), CreatedAt: w.CreatedAt, Expire: true})
		},
	} {
		r := newLatestRig(t, Limits{})
		id := r.openDev()
		r.takeEvents()
		end(r, id)
		if got := r.takeEvents(); !slices.Equal(got, []string{want}) {
			t.Errorf("the events are %q, want %q", got, want)
		}
		if _, ok := FindWorkspaceEnd(r.s, "default/dev", id); !ok {
			t.Errorf("%s: no end is recorded", want)
		}
		replay(t, r, len(r.log)-2)
	}
}

func TestStartsAndJobsAreAnnounced(t *testing.T) {
	r := newLatestRig(t, Limits{})
	r.as("user:alice", CmdStartWorkspace, r.startCommand("user:alice", 0))
	w, _ := Workspaces.Get(r.s, "default/dev")
	r.as("user:alice", CmdCancel, Cancel{Tasks: []TaskID{w.Task}})
	r.as("user:bob", CmdStartWorkspace, r.startCommand("user:alice", w.Task))
	r.as("user:alice", CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 1))})
	r.as("user:bob", CmdCancelJob, JobRef{1})
	want := []string{
		`workspace.created default/dev  by "user:alice": `,
		`workspace.stopped default/dev cancelled by "user:alice": `,
		`workspace.resumed default/dev  by "user:bob": `,
		`job.cancelled default/j1  by "user:bob": submitted by user:alice`,
	}
	if got := r.takeEvents(); !slices.Equal(got, want) {
		t.Errorf("the events are %q", got)
	}
	if left := LifecycleEvents.Len(r.s) + WorkspaceEnds.Len(r.s); left != 0 {
		t.Errorf("%d rows are left", left)
	}
}

func TestDeletionsEvictOnlyOlderDeletions(t *testing.T) {
	r := newLatestRig(t, Limits{})
	WorkspaceEnds.Put(r.s.m, WorkspaceEnd{Namespace: "default", Name: "stopped"})
	r.s.m.workspaceDeleted(Workspace{Namespace: "other", Name: "old"}, StopDeadline)
	for i := range maxDeletedWorkspaces + 1 {
		r.s.m.workspaceDeleted(Workspace{Namespace: "default", Name: fmt.Sprint(5000 - i)}, StopDeadline)
	}
	for key, want := range map[string]bool{"default/stopped": true, "other/old": true, "default/5000": false, "default/4999": true} {
		if _, kept := WorkspaceEnds.Get(r.s, key); kept != want {
			t.Errorf("%s is kept: %v", key, kept)
		}
	}
}
