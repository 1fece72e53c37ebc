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
