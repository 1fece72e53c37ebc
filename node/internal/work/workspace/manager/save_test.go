package manager

import (
	"errors"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/work/sessions"
	"holdfast/sandbox"
)

func TestFailedSaveNamesADeletionAsItsCause(t *testing.T) {
	r := newRig(t)
	if _, err := r.create("ann", client.WorkspaceRequest{Name: "w"}); err != nil {
		t.Fatal(err)
	}
	failure := errors.New("the node is not running the task")
	explain := func() error {
		return r.explainFailedSave(t.Context(), r.request("ann", "commit-workspace"), "w", failure)
	}
	if err := explain(); !errors.Is(err, failure) {
		t.Errorf("while the workspace exists: %v", err)
	}
	if _, err := r.Delete(t.Context(), r.request("ann", "delete-workspace"), "w"); err != nil {
		t.Fatal(err)
	}
	if err := explain(); !refuses(err, client.CodeConflict, "was deleted while") {
		t.Errorf("after its deletion: %v", err)
	}
}

func TestCopyOfAStoppedWorkspaceCanBeRefused(t *testing.T) {
	r := newRig(t)
	r.state.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{
		ID: statetest.NodeID, Name: "n", Addr: "n:1", CPUMillis: 8000, MemoryBytes: 8 << 30, Incarnation: 1, FeatureLevel: fsm.FeatureLevel,
		Abilities: []string{sandbox.AbilityWritable},
	}})
	if _, err := r.create("ann", client.WorkspaceRequest{Name: "w"}); err != nil {
		t.Fatal(err)
	}
	digest := strings.Repeat("a", 64)
	by := fsm.WorkspaceAttempt{Key: fsm.DefaultNamespace + "/w", Task: 1, Attempt: 1}
	r.state.Must(fsm.CmdAssign, fsm.Assign{Assignments: []fsm.Assignment{{Task: 1, Attempt: 1, Node: statetest.NodeID}}})
	r.state.Must(fsm.CmdPutBlob, fsm.PutBlob{Blob: fsm.Blob{Namespace: fsm.DefaultNamespace, Digest: digest, Object: digest}})
	r.state.Must(fsm.CmdRecordWorkspaceSave, fsm.RecordWorkspaceSave{By: by, Blob: digest, Final: true})
	r.end("w")

	for _, want := range []error{errors.New("it has lost files"), nil} {
		ctx := sessions.WithOptions(t.Context(), sessions.Options{Admit: func(fsm.WorkspaceRecord) error { return want }})
		_, _, err := r.Saved(ctx, r.request("ann", "commit-workspace"), "w")
		if !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
