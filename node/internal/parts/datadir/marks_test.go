package datadir

import (
	"testing"

	"holdfast/sandbox"
)

func TestSuccessorRefusesItsPredecessorsUserIDs(t *testing.T) {
	f := Dir(t.TempDir())
	if err := f.SavePredecessor(&sandbox.IDRange{First: 2000, Last: 2999}); err != nil {
		t.Fatal(err)
	}
	for own, refused := range map[sandbox.IDRange]bool{{First: 1000, Last: 1999}: false, {First: 1001, Last: 2000}: true, {First: 2999, Last: 4000}: true, {First: 3000, Last: 4000}: false} {
		if _, err := f.BesidePredecessor(sandbox.Config{UIDBase: int(own.First), UIDCount: int(own.Last - own.First + 1)}); (err != nil) != refused {
			t.Errorf("%v: %v", own, err)
		}
	}
	drawn := sandbox.Config{CgroupParent: "a"}
	if err := f.SavePredecessor(new(drawn.UserIDs())); err != nil {
		t.Fatal(err)
	}
	if moved, err := f.BesidePredecessor(drawn); err != nil || moved.UserIDs() == drawn.UserIDs() {
		t.Errorf("a successor that draws the same range gets %v (%v)", moved.UserIDs(), err)
	}
	if err := f.SavePredecessor(nil); err != nil {
		t.Fatal(err)
	}
	if same, err := f.BesidePredecessor(drawn); err != nil || same.UserIDs() != drawn.UserIDs() {
		t.Errorf("a node without a predecessor is refused (%v)", err)
	}
}
