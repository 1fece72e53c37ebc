package e2b

import (
	"context"
	"net/http"
	"testing"

	"holdfast/client"
)

func TestSnapshotTakesOnlyAFreeNameOrItsOwners(t *testing.T) {
	r := newRig(t)
	r.request.Template = func(_ context.Context, name string, _ func(*client.WorkspaceRequest) error) (client.WorkspaceRequest, bool, error) {
		if name == "base" || name == "mine" {
			return client.WorkspaceRequest{}, false, nil
		}
		return client.WorkspaceRequest{}, false, notFound
	}
	r.handle("GET /v1/", func(*http.Request) any {
		return object{"saves": []client.WorkspaceSave{{Name: "mine", Owner: "ann"}, {Name: "theirs", Owner: "bob"}}}
	})
	r.handle("POST /v1/", func(*http.Request) any { return client.WorkspaceSave{} })
	for name, want := range map[string]string{"new": "201 ", "mine": "201 ", "theirs": "somebody else", "base": "would hide the template"} {
		r.expect(r.control("POST /sandboxes/box/snapshots", `{"name":"`+name+`"}`), want)
	}
}
