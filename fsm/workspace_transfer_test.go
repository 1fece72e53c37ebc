package fsm

import (
	"testing"
	"time"
)

// startCommand starts the workspace dev for an owner, in place of a task unless that is 0.
func (r *rig) startCommand(owner string, replaces TaskID) StartWorkspace {
	shape := Shape{CPUMillis: 500, MemoryBytes: 64 << 20, MinLostAfter: WorkspaceLostAfter}
	spec, err := Marshal(Spec{Workspace: "dev", Durable: true, Shape: shape, AllowHosts: []string{"example.com:443"}})
	if err != nil {
		r.t.Fatal(err)
	}
	return StartWorkspace{Create: CreateWorkspace{Name: "dev", Owner: owner, Replaces: replaces, Task: Submission{Shape: shape.Bursting(), Spec: spec}}}
}

// openDev runs the workspace dev on n1.
func (r *rig) openDev() TaskID {
	id := r.ok(CmdStartWorkspace, r.startCommand("user:alice", 0)).First
	r.assign(id, 1, "n1")
	r.ok(CmdOpenWorkspace, OpenWorkspace{By: WorkspaceAttempt{Key: "default/dev", Task: id, Attempt: 1}, Copy: "c1"})
	return id
}

func TestTransferWorkspace(t *testing.T) {
	r := newLatestRig(t, Limits{})
	save := func(name, workspace string) {
		r.ok(CmdPutWorkspaceSave, WorkspaceSave{Namespace: "default", Name: name, Owner: "user:alice", Workspace: workspace, Blob: r.putChunk("default", "a", 1)})
	}
	save("of-an-earlier-dev", "dev")
	r.now += int64(time.Second)
	id := r.openDev()
	save("mine", "dev")
	save("other", "ci")

	transfer := TransferWorkspace{Key: "default/dev", Task: id, From: "user:alice", To: "user:bob", DropGrants: true}
	if got := r.do(CmdTransferWorkspace, transfer); got.Code != CodeConflict {
		t.Fatalf("the transfer of a running workspace: %+v", got)
	}
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{id}})
	r.ok(CmdTransferWorkspace, transfer)
	w, _ := r.s.Workspace("default/dev")
	if w.Owner != "user:bob" || len(w.Spec().AllowHosts) > 0 || !w.State.Dirty || PreviewRevocations.Len(r.s) != 1 {
		t.Errorf("after the transfer: %+v", w)
	}
	for _, s := range WorkspaceSaves.List(r.s, "") {
		if moved := s.Owner == "user:bob"; moved != (s.Name == "mine") {
			t.Errorf("save %s belongs to %s", s.Name, s.Owner)
		}
	}
	if got := r.do(CmdStartWorkspace, r.startCommand("user:alice", id)); got.Code != CodeConflict {
		t.Errorf("a start that the former owner had under way: %+v", got)
	}
	r.ok(CmdStartWorkspace, r.startCommand("user:bob", id))
}
