package hostmounts

import (
	"slices"
	"testing"

	"holdfast/fsm"
)

func TestFileSystemsThatMountsLeaveOut(t *testing.T) {
	var mounts []mount
	for id, point := range []string{"/", "/proj", "/proj/a", "/proj/a", "/proj/a/deep", "/proj/b", "/projects"} {
		mounts = append(mounts, mount{id, point, false})
	}
	proj := fsm.Mount{Source: "/proj", Target: "/data"}
	for name, c := range map[string]struct {
		grants []fsm.Mount
		want   []string
	}{
		"all below it":        {[]fsm.Mount{proj}, []string{"/proj/a", "/proj/a/deep", "/proj/b"}},
		"none below it":       {[]fsm.Mount{{Source: "/proj/b", Target: "/data"}}, nil},
		"one is mounted too":  {[]fsm.Mount{proj, {Source: "/proj/a", Target: "/data/a"}}, []string{"/proj/a/deep", "/proj/b"}},
		"one is covered":      {[]fsm.Mount{proj, {Source: "/projects", Target: "/data/a"}}, []string{"/proj/b"}},
		"it is put elsewhere": {[]fsm.Mount{proj, {Source: "/proj/b", Target: "/elsewhere"}}, []string{"/proj/a", "/proj/a/deep", "/proj/b"}},
	} {
		if got := unseenBy(c.grants, mounts); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
