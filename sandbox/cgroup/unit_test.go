package cgroup

import (
	"os"
	"testing"
)

func TestResetUnit(t *testing.T) {
	const file, enabled = "/cgroup.subtree_control", "cpu memory"
	for name, c := range map[string]struct {
		self      string
		delegated bool
		want      string
	}{
		"ExecStopPost":  {"/unit/.control", true, "-cpu -memory"},
		"the node":      {"/unit/node", true, enabled},
		"not delegated": {"/unit/.control", false, enabled},
	} {
		dir := tree(t, map[string]string{"unit" + file: enabled, "unit/holdfast-a" + file: enabled, "other" + file: enabled})
		host := Host{
			MountInfo: []byte(mountLine("/", dir, "cgroup2", "")), SelfCgroup: []byte("0::" + c.self),
			Delegated: func(string) bool { return c.delegated },
		}
		if err := host.ResetUnit(); err != nil {
			t.Fatal(err)
		}
		for group, want := range map[string]string{"/unit": c.want, "/unit/holdfast-a": c.want, "/other": enabled} {
			if got, err := os.ReadFile(dir + group + file); string(got) != want {
				t.Errorf("%s: %s has %q (%v), want %q", name, group, got, err, want)
			}
		}
	}
}
