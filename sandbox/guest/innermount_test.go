//go:build gvisor

package guest_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"holdfast/sandbox"
)

func TestGuestMountInsideAnother(t *testing.T) {
	m := newMachine(t)
	outer := directoryOf(t, 1234)
	check(t, os.Mkdir(outer+"/point", 0o755))
	check(t, os.Symlink("point", outer+"/link"))
	at := func(point string) sandbox.Spec {
		spec := m.spec(t, "cat /data/file /data/point/file")
		spec.Mounts = []sandbox.Mount{{Source: directoryOf(t, 1234), Target: "/data/" + point}, {Source: outer, Target: "/data"}}
		return spec
	}
	if out, result := m.run(t, at("point")); out != "text\ntext\n" {
		t.Errorf("%q and %+v", out, result)
	}
	for point, reason := range map[string]string{"missing": "does not exist", "link": "symbolic link", "file": "only on a directory"} {
		_, err := m.Start(t.Context(), at(point), sandbox.Streams{})
		if bad, ok := errors.AsType[*sandbox.ErrInvalidSpec](err); !ok || !strings.Contains(bad.Reason, reason) {
			t.Errorf("%s: got %v, want %q", point, err, reason)
		}
	}
}
