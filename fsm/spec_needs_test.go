package fsm

import (
	"strings"
	"testing"
)

func TestNeedsOfPathsAndDisk(t *testing.T) {
	long := "/deep/" + strings.Repeat("x", 100) + "/" + strings.Repeat("y", 100)
	node := []string{"disk", PathAbility("/srv/data", false), PathAbility("/srv/out", true), PathAbility(long, false)}
	if err := validateAbilities(node); err != nil {
		t.Fatal(err)
	}
	for need, want := range map[string]bool{
		"disk": true, "gpu": false,
		PathAbility("/srv/data", false):     true,
		PathAbility("/srv/data/a/b", false): true,
		PathAbility("/srv/data/a", true):    false,
		PathAbility("/srv/database", false): false,
		PathAbility("/srv", false):          false,
		PathAbility("/srv/out/a", true):     true,
		PathAbility("/srv/out/a", false):    true,
		PathAbility(long+"/z", false):       true,
	} {
		shape := Shape{Needs: []string{need}}
		if placement := placementShape(&shape); placement.Fits(nil, node) != want {
			t.Errorf("%s: want %v", need, want)
		}
	}
	if !Meets([]string{PathAbility("/", true)}, PathAbility("/etc", true)) || Meets([]string{"disk"}, PathAbility("/etc", false)) {
		t.Error("the root offers everything, and other abilities no path")
	}
}
