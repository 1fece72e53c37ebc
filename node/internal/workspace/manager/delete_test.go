package manager

import (
	"context"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
)

// deletable is a kind of object. Those of these tests are named x.
type deletable struct {
	action string
	put    func(r *rig, owner string)
	exists func(r *rig) bool
	delete func(*Manager, context.Context, *Request, string) (uint64, error)
}

const keyOfX = fsm.DefaultNamespace + "/x"

var deletables = []deletable{{
	action: "delete-workspace",
	put: func(r *rig, owner string) {
		if _, err := r.create(owner, client.WorkspaceRequest{Name: "x"}); err != nil {
			r.t.Fatal(err)
		}
	},
	exists: func(r *rig) bool { return len(fsm.Workspaces.List(r.state.State, keyOfX)) > 0 },
	delete: (*Manager).Delete,
}, {
	action: "delete-workspace-save",
	put: func(r *rig, owner string) {
		digest := strings.Repeat("a", 64)
		r.state.Must(fsm.CmdPutBlob, fsm.PutBlob{Blob: fsm.Blob{Namespace: fsm.DefaultNamespace, Digest: digest, Object: digest}})
		r.state.Must(fsm.CmdPutWorkspaceSave, fsm.WorkspaceSave{Namespace: fsm.DefaultNamespace, Name: "x", Owner: "local:" + owner, Blob: digest})
	},
	exists: func(r *rig) bool { return len(fsm.WorkspaceSaves.List(r.state.State, keyOfX)) > 0 },
	delete: (*Manager).DeleteSave,
}, {
	action: "delete-template",
	put: func(r *rig, owner string) {
		r.state.Must(fsm.CmdCreateTemplate, fsm.Template{Namespace: fsm.DefaultNamespace, Name: "x", Owner: "local:" + owner, Spec: []byte("{}")})
	},
	exists: func(r *rig) bool { return len(fsm.Templates.List(r.state.State, keyOfX)) > 0 },
	delete: (*Manager).DeleteTemplate,
}}

func (d deletable) as(r *rig, user string) error {
	_, err := d.delete(r.Manager, r.t.Context(), r.request(user, d.action), "x")
	return err
}

func TestWhoMayDelete(t *testing.T) {
	for _, d := range deletables {
		t.Run(d.action, func(t *testing.T) {
			r := newRig(t)
			for _, user := range []string{"ann", admin} {
				d.put(r, "ann")
				err := d.as(r, "bob")
				if !refuses(err, client.CodeForbidden, "not yours") || !d.exists(r) {
					t.Fatalf("another submitter: %v", err)
				}
				err = d.as(r, user)
				if err != nil || d.exists(r) {
					t.Fatalf("%s: %v", user, err)
				}
			}
		})
	}
}

// A missing object must reach the state machine too, which alone can recognize a retry.
func TestDeletionSparesANameThatAnotherHasTaken(t *testing.T) {
	for _, d := range deletables {
		t.Run(d.action, func(t *testing.T) {
			r := newRig(t)
			request := r.request("ann", d.action)
			request.Call = overtaken{request.Call.(call), func() { d.put(r, "bob") }}
			_, err := d.delete(r.Manager, t.Context(), request, "x")
			if !refuses(err, client.CodeNotFound, "does not exist") || !d.exists(r) {
				t.Errorf("got %v; the other's exists: %v", err, d.exists(r))
			}
		})
	}
}

func TestBuiltInTemplateIsNotCalledMissing(t *testing.T) {
	r := newRig(t)
	remove := func() error {
		_, err := r.DeleteTemplate(t.Context(), r.request(admin, "delete-template"), "base")
		return err
	}
	r.state.Must(fsm.CmdCreateTemplate, fsm.Template{Namespace: fsm.DefaultNamespace, Name: "base", Spec: []byte("{}")})
	if err := remove(); err != nil {
		t.Errorf("its replacement: %v", err)
	}
	if err := remove(); !refuses(err, client.CodeNotFound, "is built in") {
		t.Errorf("itself: %v", err)
	}
}
