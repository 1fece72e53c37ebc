package manager

import (
	"testing"

	"holdfast/client"
)

func TestWorkspaceWithoutAnImageGivesNone(t *testing.T) {
	r := newRig(t)
	if _, err := r.create("ann", client.WorkspaceRequest{Name: "w"}); err != nil {
		t.Fatal(err)
	}
	commit := func(user string) error {
		_, _, err := r.Commit(t.Context(), r.request(user, "commit-workspace"), "w", client.ImageCommit{Name: "mine:latest"})
		return err
	}
	if err := commit("bob"); !refuses(err, client.CodeForbidden, "not yours") {
		t.Errorf("another's commit: %v", err)
	}
	if err := commit("ann"); !refuses(err, client.CodeConflict, "--writable") {
		t.Errorf("the owner's commit: %v", err)
	}
	_, err := r.Image(t.Context(), r.request("ann", "get-workspace-image"), "w")
	if !refuses(err, client.CodeConflict, "has no image") {
		t.Errorf("its configuration: %v", err)
	}
}
