package launcher

import (
	"slices"
	"testing"

	"holdfast/sandbox/internal/protocol"
)

// A request whose kind has no filter would crash the launcher, and with it every sandbox.
func TestEverySpecHasAFilter(t *testing.T) {
	_, rest, err := splitPolicy()
	if err != nil {
		t.Fatal(err)
	}
	filters, err := compileFilters(rest)
	if err != nil {
		t.Fatal(err)
	}
	for _, req := range []protocol.SandboxRequest{
		{}, {SetgidDirs: true}, {SetgidDirs: true, Namespaces: 1},
		{Writable: true}, {Writable: true, SetgidDirs: true}, {Writable: true, Setuid: true}, {Writable: true, Setuid: true, SetgidDirs: true},
	} {
		for i := range 4 {
			req.Listener, req.GPU = i/2, i%2 == 1
			if len(filters[filterKindOf(&req)]) == 0 {
				t.Errorf("no filter for %+v", req)
			}
		}
	}
}

func TestVarTmpGivesWayToGrants(t *testing.T) {
	for target, linked := range map[string]bool{"/var": false, "/var/tmp": false, "/var/tmp/x": false, "/var/lib": true, "/var/tmpx": true} {
		names, err := testScript(t, &protocol.SandboxRequest{Mounts: []protocol.MountTarget{{Target: target, Dir: true}}})
		if err != nil || slices.Contains(names, "link /var/tmp") != linked {
			t.Errorf("with a grant at %s, /var/tmp is a link: %t (%v)", target, !linked, err)
		}
	}
}
