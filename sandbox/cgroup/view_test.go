package cgroup

import (
	"maps"
	"testing"
)

func TestView(t *testing.T) {
	dir := func(version int, path string, controllers ...string) groupDir {
		return groupDir{version: version, path: path, controllers: controllers}
	}
	for name, c := range map[string]struct {
		dirs []groupDir
		want map[string]string
	}{
		"v2": {[]groupDir{dir(2, "all", Memory, CPU, PIDs, IO)}, map[string]string{".": "all"}},
		"v1": {
			[]groupDir{dir(1, "m", Memory), dir(1, "c", CPU, CPUAcct), dir(1, "p", PIDs), dir(1, "f", Freezer)},
			map[string]string{Memory: "m", CPU: "c", PIDs: "p"},
		},
		"both": {[]groupDir{dir(1, "m", Memory), dir(2, "rest", CPU, PIDs)}, map[string]string{Memory: "m", Unified: "rest"}},
	} {
		if got := (&Group{dirs: c.dirs}).View(); !maps.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
