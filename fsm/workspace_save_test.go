package fsm

import (
	"fmt"
	"testing"
	"time"
)

func TestBuildCacheHasABoundOfItsOwn(t *testing.T) {
	r := newLatestRig(t, Limits{})
	first, second := r.putChunk("default", "a", 1), r.putChunk("default", "b", 1)
	put := func(name, owner, blob string) Code {
		r.now += int64(time.Millisecond)
		return r.do(CmdPutWorkspaceSave, WorkspaceSave{Namespace: "default", Name: name, Owner: owner, Workspace: "w", Blob: blob}).Code
	}
	const oldest = BuildCachePrefix + "oldest"
	if put(oldest, "user:ann", first) != OK || put(oldest, "user:bob", second) != CodeExists || put(oldest, "user:ann", second) != OK {
		t.Fatal("only its owner replaces an entry")
	}
	if save, _ := WorkspaceSaves.Get(r.s, "default/"+oldest); save.Blob != second {
		t.Errorf("the entry was not replaced: %+v", save)
	}
	if put("named", "user:ann", first) != OK || put("named", "user:ann", second) != CodeExists {
		t.Fatal("an ordinary save was replaced")
	}
	for i := range maxBuildCache - 1 { // directly, which is much quicker
		WorkspaceSaves.Put(r.s.m, WorkspaceSave{Namespace: "default", Name: fmt.Sprint(BuildCachePrefix, i), Blob: first, CreatedAt: r.now})
	}
	if code := put(BuildCachePrefix+"last", "user:ann", first); code != OK {
		t.Fatalf("a full cache refuses an entry: %v", code)
	}
	if _, kept := WorkspaceSaves.Get(r.s, "default/"+oldest); kept || WorkspaceSaves.Len(r.s) != maxBuildCache+1 {
		t.Errorf("%d saves; the oldest entry was kept: %v", WorkspaceSaves.Len(r.s), kept)
	}
	if code := put("another", "user:ann", first); code != OK {
		t.Errorf("a full cache has no space for a named save: %v", code)
	}
}

func TestReplacingASaveIsOneStep(t *testing.T) {
	r := newLatestRig(t, Limits{})
	first, second := r.putChunk("default", "a", 1), r.putChunk("default", "b", 1)
	for i, c := range []struct{ owner, blob, want string }{
		{"user:ann", first, first}, {"user:bob", second, first}, {"user:ann", "missing", first}, {"user:ann", second, second},
	} {
		result := r.do(CmdReplaceWorkspaceSave, WorkspaceSave{Namespace: "default", Name: "s", Owner: c.owner, Workspace: "w", Blob: c.blob})
		if save, _ := WorkspaceSaves.Get(r.s, "default/s"); save.Blob != c.want || (result.Code == OK) != (c.blob == c.want) {
			t.Errorf("step %d: %v leaves %+v", i, result.Code, save)
		}
	}
}

func TestRenewedBuildSaveIsTheNewest(t *testing.T) {
	r := newRigAt(t, FeatureLevel)
	save := WorkspaceSave{Namespace: DefaultNamespace, Name: BuildCachePrefix + "a", Owner: "ann", Blob: r.putChunk(DefaultNamespace, "a", 1)}
	r.ok(CmdPutWorkspaceSave, save)
	r.now += second
	r.ok(CmdRenewBuildSave, RenewBuildSave{save.Namespace, save.Name})
	if got := WorkspaceSaves.List(r.s, "")[0].CreatedAt; got != r.now {
		t.Errorf("it is from %d, want %d", got, r.now)
	}
}
