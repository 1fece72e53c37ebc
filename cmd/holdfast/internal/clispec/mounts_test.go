//go:build unix

package clispec

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"holdfast/client"
)

// inLinkedDir makes top/real/sub, and enters it by way of the link top/link.
func inLinkedDir(t *testing.T) (top string) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err = errors.Join(err, os.MkdirAll(top+"/real/sub", 0o755), os.Symlink("real", top+"/link")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(top + "/link")
	return top
}

func TestMountResolvesLinksOnRequest(t *testing.T) {
	top := inLinkedDir(t)
	for in, want := range map[string]client.Mount{
		top + "/link":               {Source: top + "/link"},
		top + "/link/:resolve":      {Source: top + "/real", Target: top + "/link"},
		top + "/link:resolve:rw":    {Source: top + "/real", Target: top + "/link", Writable: true},
		top + "/link:/a:ro:resolve": {Source: top + "/real", Target: "/a"},
		"sub":                       {Source: top + "/real/sub"},
		"sub:rw:resolve":            {Source: top + "/real/sub", Target: top + "/link/sub", Writable: true},
	} {
		if got, err := parseMount(in); err != nil || got != want {
			t.Errorf("%s: got %+v and %v, want %+v", in, got, err, want)
		}
	}
	for _, in := range []string{top + "/missing:resolve", "sub:resolve:resolve", "sub:rw:/a", ":resolve"} {
		if got, err := parseMount(in); err == nil {
			t.Errorf("%s: got %+v", in, got)
		}
	}
}

func TestRelativeWorkDir(t *testing.T) {
	top := inLinkedDir(t)
	real := top + "/real"
	for _, c := range []struct {
		spec client.TaskSpec
		want string
	}{
		{client.TaskSpec{WorkDir: ".", Mounts: []client.Mount{{Source: real}}}, real},
		{client.TaskSpec{WorkDir: "sub", Mounts: []client.Mount{{Source: real, Target: "/src"}, {Source: top}}}, "/src/sub"},
		{client.TaskSpec{WorkDir: "sub", Inputs: []client.Input{{Path: "sub"}}}, "/work/sub"},
		{client.TaskSpec{WorkDir: "/any"}, "/any"},
		{client.TaskSpec{WorkDir: "."}, "add --mount .:rw"},
		{client.TaskSpec{WorkDir: ".", Mounts: []client.Mount{{Source: top + "/re"}}}, "no mount shows"},
		{client.TaskSpec{WorkDir: "missing", Mounts: []client.Mount{{Source: real}}}, "must exist"},
	} {
		err := resolveWorkDir(&c.spec)
		if err == nil && c.spec.WorkDir != c.want || err != nil && (c.want[0] == '/' || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("got %s and %v, want %s", c.spec.WorkDir, err, c.want)
		}
	}
}

func TestHostAccountHidesAMovedSignIn(t *testing.T) {
	top := inLinkedDir(t)
	t.Setenv("XDG_CONFIG_HOME", top+"/link")
	if err := os.Mkdir("holdfast", 0o700); err != nil {
		t.Fatal(err)
	}
	var spec client.TaskSpec
	if UseHostAccount(&spec); !spec.HostAccount || !slices.Equal(spec.Hide, []string{top + "/real/holdfast"}) {
		t.Errorf("got %+v", spec)
	}
}
