package workspace

import "testing"

// guards P17
func TestMemoryNeedsTheFilesOfItsSave(t *testing.T) {
	for _, c := range []struct {
		name                   string
		dirty, resumed, inputs bool
		want                   string
	}{
		{"a clean copy", false, true, false, "image"},
		{"a new copy of the save", false, false, false, "image"},
		{"a rollback to the save", true, false, false, "image"},
		{"a copy that may have changed", true, true, false, ""},
		{"new inputs", false, true, true, ""},
	} {
		if got := restorableMemory(origin{Memory: "image", Dirty: c.dirty}, c.resumed, c.inputs); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
