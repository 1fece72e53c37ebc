package sandbox

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/sandbox/internal/agent"
	"holdfast/sandbox/internal/protocol"
)

func validateChanged(change func(*Spec)) error {
	spec := Spec{ID: "a", Command: []string{"true"}}
	change(&spec)
	return spec.Validate()
}

func numbered[T any](n int64, item func(name string) T) (list []T) {
	for i := range n {
		list = append(list, item(fmt.Sprint("n", i)))
	}
	return list
}

// The last value that is allowed is accepted, and the next one is refused.
func TestSpecBoundsAreExact(t *testing.T) {
	text := func(n int64) string { return strings.Repeat("x", int(n)) }
	scratch := func(bytes, inodes int64) *Scratch { return &Scratch{Target: "/s", Bytes: bytes, Inodes: inodes} }
	const up, down = 1, -1
	for i, c := range []struct {
		field      string
		last, step int64
		set        func(s *Spec, n int64)
	}{
		{"ID", 64, up, func(s *Spec, n int64) { s.ID = text(n) }},
		{"ID", 'z', up, func(s *Spec, n int64) { s.ID = string(rune(n)) }},
		{"ID", 'a', down, func(s *Spec, n int64) { s.ID = string(rune(n)) }},
		{"ID", '9', up, func(s *Spec, n int64) { s.ID = string(rune(n)) }},
		{"ID", '0', down, func(s *Spec, n int64) { s.ID = string(rune(n)) }},
		{"Command", 1024, up, func(s *Spec, n int64) { s.Command = slices.Repeat([]string{"a"}, int(n)) }},
		{"Command[0]", 4095, up, func(s *Spec, n int64) { s.Command = []string{text(n)} }},
		{"Env", protocol.MaxEnv, up, func(s *Spec, n int64) { s.Env = slices.Repeat([]string{"A="}, int(n)) }},
		{"Command", protocol.MaxStrings, up, func(s *Spec, n int64) { // all strings together, with their NULs
			s.WorkDir, s.Command, s.Env = "/w", []string{"a", text(1000)}, []string{"A=" + text(n-1008)}
		}},
		{"WorkDir", 4095, up, func(s *Spec, n int64) { s.WorkDir = strings.Repeat("/x", 2000) + "/" + text(n-4001) }},
		{"WorkDir", 255, up, func(s *Spec, n int64) { s.WorkDir = "/" + text(n) }},
		{"WorkDir", ' ', down, func(s *Spec, n int64) { s.WorkDir = "/" + string(rune(n)) }},
		{"WorkDir", '~', up, func(s *Spec, n int64) { s.WorkDir = "/" + string(rune(n)) }},
		{"Stdin", 16 << 20, up, func(s *Spec, n int64) { s.Stdin = make([]byte, n) }},
		{"Mounts", 64, up, func(s *Spec, n int64) {
			s.Mounts = numbered(n, func(name string) Mount { return Mount{Source: "/x", Target: "/" + name} })
		}},
		{"Mounts[0].Target", 16, up, func(s *Spec, n int64) { s.Mounts = []Mount{{Source: "/x", Target: strings.Repeat("/x", int(n))}} }},
		{"Mounts[0].Target", 512, up, func(s *Spec, n int64) {
			s.Mounts = []Mount{{Source: "/x", Target: strings.Repeat("/"+text(199), 2) + "/" + text(n-401)}}
		}},
		{"Limits.MemoryBytes", 4 << 20, down, func(s *Spec, n int64) { s.Limits.MemoryBytes = n }},
		{"Limits.MemoryBytes", 1 << 50, up, func(s *Spec, n int64) { s.Limits.MemoryBytes = n }},
		{"Limits.TmpBytes", 4096, down, func(s *Spec, n int64) { s.Limits.TmpBytes = n }},
		{"Limits.TmpBytes", 1 << 50, up, func(s *Spec, n int64) { s.Limits.TmpBytes = n }},
		{"Limits.CPUMillis", 10, down, func(s *Spec, n int64) { s.Limits.CPUMillis = n }},
		{"Limits.CPUMillis", 4_096_000, up, func(s *Spec, n int64) { s.Limits.CPUMillis = n }},
		{"Limits.MaxCPUMillis", 0, down, func(s *Spec, n int64) { s.Limits.MaxCPUMillis = n }},
		{"Limits.MaxCPUMillis", 4_096_000, up, func(s *Spec, n int64) { s.Limits.MaxCPUMillis = n }},
		{"Limits.PIDs", 1, 2 * down, func(s *Spec, n int64) { s.Limits.PIDs = n }}, // 0 is the default
		{"Limits.PIDs", 4 << 20, up, func(s *Spec, n int64) { s.Limits.PIDs = n }},
		{"Limits.IOWeight", 0, down, func(s *Spec, n int64) { s.Limits.IOWeight = n }},
		{"Limits.IOWeight", 1000, up, func(s *Spec, n int64) { s.Limits.IOWeight = n }},
		{"Limits.IOReadBPS", 0, down, func(s *Spec, n int64) { s.Limits.IOReadBPS = n }},
		{"Limits.IOReadBPS", 0, down, func(s *Spec, n int64) { s.Limits.IOWriteBPS = n }},
		{"Limits.OpenFiles", 0, down, func(s *Spec, n int64) { s.Limits.OpenFiles = n }},
		{"Limits.OpenFiles", 0, down, func(s *Spec, n int64) { s.Limits.Watches = n }},
		{"Limits.WallTime", 0, down, func(s *Spec, n int64) { s.Limits.WallTime = time.Duration(n) }},
		{"Limits.CPUTime", 0, down, func(s *Spec, n int64) { s.Limits.CPUTime = time.Duration(n) }},
		{"Scratch.Bytes", 16 << 10, down, func(s *Spec, n int64) { s.Scratch = scratch(n, 2) }},
		{"Scratch.Bytes", 1 << 50, up, func(s *Spec, n int64) { s.Scratch = scratch(n, 2) }},
		{"Scratch.Inodes", 2, down, func(s *Spec, n int64) { s.Scratch = scratch(1<<20, n) }},
		{"Scratch.Inodes", 1 << 50, up, func(s *Spec, n int64) { s.Scratch = scratch(1<<20, n) }},
		{"Secrets", 64, up, func(s *Spec, n int64) {
			s.Secrets = numbered(n, func(name string) Secret { return Secret{Name: name} })
		}},
		{"Secrets", 1 << 20, up, func(s *Spec, n int64) {
			s.Secrets = []Secret{{Name: "a", Value: make([]byte, 1000)}, {Name: "b", Value: make([]byte, n-1000)}}
		}},
		{"User", 1<<31 - 1, up, func(s *Spec, n int64) { s.User = &User{UID: uint32(n)} }},
		{"User", 1<<31 - 1, up, func(s *Spec, n int64) { s.User = &User{GID: uint32(n)} }},
		{"Overlay", 64, up, func(s *Spec, n int64) { s.Overlay = &Overlay{Volume: &Volume{}, Layers: make([]string, n)} }},
		{"Overlay", 16, up, func(s *Spec, n int64) {
			s.Overlay = &Overlay{Volume: &Volume{}, Dirs: numbered(n, func(name string) string { return "/" + name })}
		}},
		{"VolumeLayers", 64, up, func(s *Spec, n int64) { s.Volume, s.VolumeLayers = &Volume{target: "/v"}, make([]string, n) }},
		{"Attachments", 16, up, func(s *Spec, n int64) {
			s.Attachments = numbered(n, func(name string) Attachment { return Attachment{Target: "/" + name} })
		}},
		{"Account", 257, up, func(s *Spec, n int64) { s.Account = &HostAccount{Groups: make([]Group, n)} }},
		{"Devices", 512, up, func(s *Spec, n int64) {
			s.Devices = &Devices{Nodes: slices.Repeat([]DeviceNode{{Path: "/dev/x"}}, int(n))}
		}},
		{"Devices", 1 << 17, up, func(s *Spec, n int64) {
			s.Devices = &Devices{Files: slices.Repeat([]DeviceFile{{Path: "/sys/x"}}, int(n))}
		}},
	} {
		for n, field := range map[int64]string{c.last: "", c.last + c.step: c.field} {
			wantComplaint(t, fmt.Sprintf("case %d, %s with %d", i, c.field, n), validateChanged(func(s *Spec) { c.set(s, n) }), field)
		}
	}
}

func TestSpecCombinations(t *testing.T) {
	scratch := func(target string) *Scratch { return &Scratch{Target: target, Bytes: 1 << 20, Inodes: 8} }
	overlay := func(dirs ...string) *Overlay { return &Overlay{Volume: &Volume{}, Dirs: dirs} }
	device := func(path string) *Devices { return &Devices{Nodes: []DeviceNode{{Path: path}}} }
	keeping := &Overlay{Volume: &Volume{}, KeepTmp: true}
	grant := []Mount{{Source: "/x", Target: "/a/b"}}
	volume := &Volume{target: "/a/b"}
	groups := []Group{{ID: 1500}}
	for name, c := range map[string]specCase{
		"writable without an image":         {"Writable", Spec{Writable: true, Overlay: overlay()}},
		"writable without an overlay":       {"Writable", Spec{Writable: true, RootFS: "/i"}},
		"read-only node programs":           {"NodePrograms", Spec{NodePrograms: true}},
		"build":                             {"", Spec{Build: true, Writable: true, RootFS: "/i", Overlay: keeping}},
		"read-only build":                   {"Build", Spec{Build: true, RootFS: "/i", Overlay: keeping}},
		"build with node programs":          {"Build", Spec{Build: true, Writable: true, RootFS: "/i", Overlay: keeping, NodePrograms: true}},
		"build that drops /tmp":             {"Build", Spec{Build: true, Writable: true, RootFS: "/i", Overlay: overlay()}},
		"build with a volume":               {"Build", Spec{Build: true, Writable: true, RootFS: "/i", Overlay: keeping, Volume: volume}},
		"overlay without a volume":          {"Overlay.Volume", Spec{Overlay: &Overlay{}}},
		"nested overlay directories":        {"Overlay.Dirs", Spec{Overlay: overlay("/a", "/a/b")}},
		"overlay directory over scratch":    {"Overlay.Dirs", Spec{Overlay: overlay("/a"), Scratch: scratch("/a/b")}},
		"grant in a writable root's":        {"", Spec{Overlay: overlay("/a"), Mounts: grant, Writable: true, RootFS: "/i"}},
		"layers without a volume":           {"VolumeLayers", Spec{VolumeLayers: []string{"/l"}}},
		"scratch in the volume":             {"Scratch.Target", Spec{Volume: volume, Scratch: scratch("/a/b/c")}},
		"scratch over the volume":           {"Scratch.Target", Spec{Volume: volume, Scratch: scratch("/a")}},
		"scratch beside the volume":         {"", Spec{Volume: volume, Scratch: scratch("/a/bc")}},
		"volume at a grant":                 {"Volume", Spec{Volume: volume, Mounts: grant}},
		"attachment in scratch":             {"Attachments[0].Target", Spec{Attachments: []Attachment{{Target: "/a/b"}}, Scratch: scratch("/a")}},
		"attachment at the agent":           {"Attachments[0].Target", Spec{Attachments: []Attachment{{Target: agent.Path}}}},
		"attachment in the secrets":         {"Attachments[0].Target", Spec{Attachments: []Attachment{{Target: SecretsFolder + "/a"}}}},
		"grant at /run without secrets":     {"", Spec{Mounts: []Mount{{Source: "/x", Target: "/run"}}}},
		"program in a grant":                {"Program", Spec{Account: &HostAccount{Groups: groups}, Mounts: grant, Program: "/a/b/p"}},
		"colon in the home":                 {"Account", Spec{Account: &HostAccount{Home: "/a:b", Groups: groups}}},
		"NUL in the name":                   {"Account", Spec{Account: &HostAccount{Name: "a\x00", Groups: groups}}},
		"device in /dev/shm":                {"Devices", Spec{Devices: device("/dev/shm/x")}},
		"device in the build's directory":   {"Devices", Spec{Devices: device(BuildDir + "/x")}},
		"device beside /dev":                {"Devices", Spec{Devices: device("/devices/x")}},
		"device with an unclean path":       {"Devices", Spec{Devices: device("/dev/../etc/x")}},
		"host user beside an unnamed grant": {"", Spec{Mounts: append(grant[:1:1], Mount{Source: "/b", Target: "/b", HostUser: User{1, 1}})}},
		"host users of two groups": {"Mounts[1].Source", Spec{Mounts: []Mount{
			{Source: "/a", Target: "/a", HostUser: User{1, 1}}, {Source: "/b", Target: "/b", HostUser: User{1, 2}},
		}}},
	} {
		c.spec.ID, c.spec.Command = "a", []string{"true"}
		wantComplaint(t, name, c.spec.Validate(), c.field)
	}
}

func TestAccountOwnsTheGrantsOfItsSpecAlone(t *testing.T) {
	account := &HostAccount{UID: 1500, Groups: []Group{{ID: 1600}, {ID: 1700}}}
	given := []Mount{{Source: "/a", Target: "/a"}, {Source: "/b", Target: "/b"}}
	spec, err := Spec{ID: "a", Command: []string{"true"}, Account: account, Mounts: given}.normalize()
	mustDo(t, err)
	for i, m := range spec.Mounts {
		if m.HostUser != (User{1500, 1600}) || m.account != account {
			t.Errorf("%s is not opened as the account: %+v", m.Source, m)
		}
		if given[i].HostUser != (User{}) {
			t.Errorf("the caller's mount was changed: %+v", given[i])
		}
	}
}
