package bucketoutput

import (
	"fmt"
	"slices"
	"testing"

	"holdfast/fsm"
)

func TestCopiesFollowTheirInput(t *testing.T) {
	t.Parallel()
	for _, count := range []int{4, 3 * fewNames} { // looked up, and listed
		r := newRig(t)
		run := func(version, changed string) {
			contents := map[string]string{ownPrefix + "outcome": "", selectionName: changed, withheldName: ""}
			for i := range count {
				contents[fmt.Sprint("d/", i)] = version
			}
			contents[changed] = "result"
			inputs := func(spec *fsm.Spec) {
				spec.Inputs = []fsm.Input{{Name: "d", Remote: &fsm.Remote{Version: version}}, {Name: "call", Remote: &fsm.Remote{Version: changed}}}
			}
			files := must(collect(t, writeFiles(t, contents), 1<<30, ownPrefix+"outcome", "d"))(t)
			r.publish(r.start(false, asCall, inputs), files)
		}
		run("old", "d/0")
		written := r.recordWrites()
		run("old", "d/1")
		if got := written(); !slices.Equal(got, []string{"d/1"}) {
			t.Errorf("with the same input, a call wrote %q", got)
		}
		run("new", "d/2")
		for i := range count {
			want := "new"
			if i <= 2 {
				want = "result"
			}
			r.expect(fmt.Sprint("d/", i), want)
		}
	}
}

func TestWhichInputsCanHaveMadeAFile(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*fsm.Spec)
		outdates bool
	}{
		"the directory that has it":     {func(s *fsm.Spec) { s.Inputs[0].Blob = "new" }, true},
		"the working directory":         {func(s *fsm.Spec) { s.Inputs[1].Task++ }, true},
		"the file's own URL":            {func(s *fsm.Spec) { s.Inputs[2].Remote.URL = "s3://lab/new" }, true},
		"a workspace's save":            {func(s *fsm.Spec) { s.Save.Blob = "new" }, true},
		"a directory of a similar name": {func(s *fsm.Spec) { s.Inputs[3].Blob = "new" }, false},
	} {
		newSpec := func() *fsm.Spec {
			inputs := []fsm.Input{{Name: "data"}, {Name: "."}, {Name: "data/a", Remote: &fsm.Remote{}}, {Name: "dat"}}
			return &fsm.Spec{Inputs: inputs, Save: &fsm.TaskSave{}}
		}
		changed := newSpec()
		c.change(changed)
		if outdates := sourceOf(changed, "data/a") != sourceOf(newSpec(), "data/a"); outdates != c.outdates {
			t.Errorf("a change of %s outdates the copy: %v", name, outdates)
		}
	}
}

func TestOnlyCopiesOfTheNamespaceBecomeOutdated(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	d := r.destinationOf(r.start(false))
	for namespace, want := range map[string]bool{fsm.DefaultNamespace: true, "team": false} {
		old := found{exists: true, kind: kindUnchangedInput, source: "earlier", owner: owner{namespace: namespace}}
		if got := d.isOutdatedCopy("a", old); got != want {
			t.Errorf("a copy in %s is outdated: %v", namespace, got)
		}
	}
}
