package rowtree

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func checkBalance(t *testing.T, tree *Tree) {
	if tree == nil {
		return
	}
	if lean := tree.left.levels() - tree.right.levels(); lean < -1 || lean > 1 {
		t.Fatalf("the node of %q leans by %d", tree.Key, lean)
	}
	checkBalance(t, tree.left)
	checkBalance(t, tree.right)
}

func TestRowTreeAgreesWithAMap(t *testing.T) {
	type version struct {
		tree  *Tree
		model map[string]*Entry
	}
	rng := rand.New(rand.NewPCG(1, 2))
	randomKey := func() string { return fmt.Sprint(rng.IntN(200)) }
	versions := []version{{nil, map[string]*Entry{}}}
	for step := range 2000 {
		now := version{versions[step].tree, maps.Clone(versions[step].model)}
		switch key := randomKey(); {
		case rng.IntN(100) == 0:
			now.tree = Build(slices.Collect(now.tree.From("")))
		case now.model[key] != nil && rng.IntN(3) > 0:
			now.tree = now.tree.Without(key)
			delete(now.model, key)
		default:
			now.model[key] = &Entry{key, step}
			now.tree = now.tree.Put(now.model[key])
		}
		versions = append(versions, now)
		checkBalance(t, now.tree)

		old, from := versions[max(0, step-rng.IntN(50))], randomKey() // old versions must stay as they were
		var want []*Entry
		for _, key := range slices.Sorted(maps.Keys(old.model)) {
			if key >= from {
				want = append(want, old.model[key])
			}
		}
		if got := slices.Collect(old.tree.From(from)); !slices.Equal(got, want) || old.tree.Len() != len(old.model) || old.tree.Get(from) != old.model[from] {
			t.Fatalf("step %d: from %q, got %d rows, want %d", step, from, len(got), len(want))
		}

		patched := maps.Clone(old.model)
		for before, after := range Diff(old.tree, now.tree) {
			if before == after || before != nil && patched[before.Key] != before || before == nil && patched[after.Key] != nil {
				t.Fatalf("step %d: %v became %v", step, before, after)
			}
			if after == nil {
				delete(patched, before.Key)
			} else {
				patched[after.Key] = after
			}
		}
		if !maps.Equal(patched, now.model) {
			t.Fatalf("step %d: the differences do not lead to the new version", step)
		}
	}
}

func TestDiffSkipsWhatIsShared(t *testing.T) {
	var entries []*Entry
	for i := range 10_000 {
		entries = append(entries, &Entry{Key: fmt.Sprintf("%05d", i)})
	}
	before := Build(entries)
	after := before.Put(&Entry{Key: "02000x"}).Without("07000")
	shared := before.left.right
	if shared != after.left.right {
		t.Fatal("the versions do not share this subtree")
	}
	shared.right.right = shared.right // a cycle, in which a visit of every row would not end
	changes := 0
	for range Diff(before, after) {
		changes++
	}
	if changes != 2 {
		t.Errorf("%d changes", changes)
	}
}
