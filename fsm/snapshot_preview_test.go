package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestPreviewRestore(t *testing.T) {
	r := newLatestRig(t, Limits{})
	shape := Shape{CPUMillis: 100, MemoryBytes: 1 << 20}
	workspace := func(name string) {
		r.ok(CmdCreateWorkspace, CreateWorkspace{Name: name, Owner: "alice", Task: Submission{Shape: shape, Spec: spec(t, name)}})
	}
	r.ok(CmdCreateToken, CreateToken{ID: "old", Name: "ex-admin", Role: RoleAdmin, Hash: [32]byte{2}})
	done := r.submit(shape)
	workspace("deleted")
	var backup bytes.Buffer
	snap := r.s.Snapshot()
	_, err := snap.WritePortable(&backup)
	if snap.Release(); err != nil {
		t.Fatal(err)
	}
	r.ok(CmdRevokeToken, RevokeToken{ID: "old"})
	r.assign(done, 1, "n1")
	r.report(done, 1, "n1", AttemptResult{Reason: EndExit})
	r.ok(CmdDeleteWorkspace, DeleteWorkspace{Namespace: "default", Name: "deleted"})
	workspace("new")

	hash := r.s.Hash()
	changes, _, err := r.s.PreviewRestore(&backup)
	if err != nil || r.s.Hash() != hash {
		t.Fatalf("the preview failed or changed the state: %v", err)
	}
	var got []string
	for _, c := range changes {
		got = append(got, fmt.Sprint(c.Effect, " ", c.Count, " ", c.Kind, " ", c.Names))
	}
	for _, want := range []string{
		"removed 1 unfinished tasks []", "removed 1 workspaces [default/new]", "rerun 2 tasks [t1 t2]",
		"added 1 API tokens [old ex-admin (admin)]", "added 1 workspaces [default/deleted]",
	} {
		if !slices.Contains(got, want) {
			t.Errorf("%q is not in\n%s", want, strings.Join(got, "\n"))
		}
	}
}

func TestRestoredChunksAreAwaited(t *testing.T) {
	source, r := newLatestRig(t, Limits{}), newLatestRig(t, Limits{})
	shared, absent := Blob{Namespace: "default", Digest: strings.Repeat("a", 64), Object: "A"}, Blob{Namespace: "default", Digest: strings.Repeat("b", 64), Object: "B"}
	for _, b := range []Blob{shared, absent} {
		source.ok(CmdPutBlob, PutBlob{Blob: b})
	}
	r.ok(CmdPutBlob, PutBlob{Blob: shared})
	if err := r.restoreBackupOf(source); err != nil {
		t.Fatal(err)
	}
	if got := AwaitedChunks.List(r.s, ""); len(got) != 1 || got[0].Key != absent.Key() {
		t.Errorf("awaited: %v", got)
	}
	if r.ok(CmdFoundChunks, FoundChunks{Keys: []string{absent.Key()}}); AwaitedChunks.Len(r.s) > 0 {
		t.Error("a chunk that was found is still awaited")
	}
}

func TestPostponedTaskKeepsItsAttempts(t *testing.T) {
	r := newLatestRig(t, Limits{})
	id := r.submit(Shape{CPUMillis: 100, MemoryBytes: 1 << 20})
	if n := r.ok(CmdPostponeTasks, PostponeTasks{Tasks: []TaskID{id, id, 99}, Delay: time.Minute}).Count; n != 1 || r.assign(id, 1, "n1") {
		t.Fatalf("postponed %d tasks, or assigned a postponed one", n)
	}
	r.now += int64(time.Minute)
	r.ok(CmdTick, nil)
	if !r.assign(id, 1, "n1") {
		t.Errorf("after the delay: %+v", r.task(id))
	}
}

func TestPreviewNamesANamespaceThatWasCreatedAgain(t *testing.T) {
	r := newLatestRig(t, Limits{})
	for _, name := range []string{"deleted", "kept", "reused"} {
		r.ok(CmdPutNamespace, PutNamespace{Name: name})
	}
	backup := r.backUp()
	r.now += int64(time.Hour)
	r.ok(CmdDeleteNamespace, DeleteNamespace{"deleted"})
	r.ok(CmdDeleteNamespace, DeleteNamespace{"reused"})
	r.ok(CmdPutNamespace, PutNamespace{Name: "reused"})
	r.ok(CmdPutNamespace, PutNamespace{Name: "new"})
	r.ok(CmdPutNamespace, PutNamespace{Name: "kept", Quota: Quota{QueuedTasks: 1}, Update: true})

	for range 2 { // the first restore must not hide it from the next
		var named []string
		for _, change := range r.restoreWith(backup, RestoreOptions{KeepRevoked: true}).Changes {
			if change.Kind == "merged namespaces" {
				named = change.Names
			}
		}
		if !slices.Equal(named, []string{"reused"}) {
			t.Errorf("got %q", named)
		}
	}
}
