package safetar

import (
	"path"
	"strings"
	"testing"
)

// FuzzNames wants every name that some format accepts to stay in the destination.
func FuzzNames(f *testing.F) {
	for _, name := range []string{"a/b", ".", "", "..", "/a", "//a/./b/", "a/../../b", "/../a", "a\\b", "\xff"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		accepted := CheckName(name) == nil
		if accepted && (path.IsAbs(name) || !strings.HasPrefix(path.Join("/to", name)+"/", "/to/")) {
			t.Errorf("%q leaves the destination", name)
		}
		if IsPortable(name) && !accepted {
			t.Errorf("%q is portable, but not safe", name)
		}
		if inLayer, err := LayerName(name); err == nil && CheckName(inLayer) != nil {
			t.Errorf("%q becomes %q in a layer, which is not safe", name, inLayer)
		}
	})
}
