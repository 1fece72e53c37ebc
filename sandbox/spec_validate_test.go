package sandbox

import (
	"errors"
	"net"
	"testing"
)

// wantComplaint checks that err is about a field, or nil if that is "".
func wantComplaint(t *testing.T, name string, err error, field string) {
	t.Helper()
	bad, isInvalid := errors.AsType[*ErrInvalidSpec](err)
	if err != nil && (!isInvalid || bad.Field != field) || err == nil && field != "" {
		t.Errorf("%s: got %v, want a complaint about %q", name, err, field)
	}
}

type specCase struct {
	field string
	spec  Spec
}

func TestGrantsAreValidated(t *testing.T) {
	account := &HostAccount{Name: "ada", UID: 1500, Groups: []Group{{ID: 1500}}}
	attachment := func(targets ...string) (list []Attachment) {
		for _, target := range targets {
			list = append(list, Attachment{Target: target})
		}
		return list
	}
	device := func(path string) *Devices { return &Devices{Files: []DeviceFile{{Path: path}}} }
	cases := map[string]specCase{
		"attachments":                 {"", Spec{Attachments: attachment("/a", "/ab")}},
		"nested attachments":          {"Attachments[1].Target", Spec{Attachments: attachment("/a", "/a/b")}},
		"attachment over the secrets": {"Attachments[0].Target", Spec{Attachments: attachment("/run")}},
		"attachment in a grant":       {"Attachments[0].Target", Spec{Attachments: attachment("/a/b"), Mounts: []Mount{{Source: "/x", Target: "/a"}}}},
		"account":                     {"", Spec{Account: account, Containers: true, Program: "/opt/holdfast"}},
		"account without a group":     {"Account", Spec{Account: &HostAccount{Name: "ada"}}},
		"colon in a name":             {"Account", Spec{Account: &HostAccount{Name: "a:x:0", Groups: account.Groups}}},
		"newline in a group":          {"Account", Spec{Account: &HostAccount{Groups: []Group{{Name: "a\nroot"}}}}},
		"program without an account":  {"Program", Spec{Program: "/opt/holdfast"}},
		"program in /usr":             {"Program", Spec{Account: account, Program: "/usr/bin/sh"}},
		"driver's file":               {"", Spec{Devices: device("/sys/class/accel")}},
		"driver's file elsewhere":     {"Devices", Spec{Devices: device("/proc/sys/kernel")}},
		"driver's file in /dev/pts":   {"Devices", Spec{Devices: device("/dev/pts/0")}},
		"driver's file over cgroups":  {"Devices", Spec{Devices: device("/sys/fs/cgroup")}},
		"device outside /dev":         {"Devices", Spec{Devices: &Devices{Nodes: []DeviceNode{{Path: "/sys/x"}}}}},
		"unknown network":             {"Network", Spec{Network: "host"}},
		"two host users": {"Mounts[1].Source", Spec{Mounts: []Mount{
			{Source: "/a", Target: "/a", HostUser: User{1, 1}}, {Source: "/b", Target: "/b", HostUser: User{2, 1}},
		}}},
	}
	for _, dir := range []string{"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/etc", "/dev", "/proc", "/sys"} {
		cases["grant in "+dir] = specCase{"Mounts[0].Target", Spec{Mounts: []Mount{{Source: "/x", Target: dir + "/x"}}}}
		cases["grant beside "+dir] = specCase{"", Spec{Mounts: []Mount{{Source: "/x", Target: dir + "-x"}}}}
	}
	for name, c := range cases {
		c.spec.ID, c.spec.Command = "a", []string{"true"}
		wantComplaint(t, name, c.spec.Validate(), c.field)
	}
}

func TestWhatGVisorRefuses(t *testing.T) {
	for name, c := range map[string]specCase{
		"read-only grant":       {"", Spec{Mounts: []Mount{{Target: "/in"}}, Docker: true, Limits: Limits{MemoryBytes: MinGuestMemoryBytes}}},
		"writable grant":        {"Mounts[0].Source", Spec{Mounts: []Mount{{Writable: true}}}},
		"host user":             {"Mounts[0].Source", Spec{Mounts: []Mount{{HostUser: User{1, 1}}}}},
		"account":               {"Account", Spec{Account: &HostAccount{}}},
		"socket":                {"Secrets", Spec{Secrets: []Secret{{Listen: func(net.Listener) {}}}}},
		"no loopback":           {"Network", Spec{Network: NetworkNone}},
		"little memory":         {"Limits.MemoryBytes", Spec{Limits: Limits{MemoryBytes: MinGuestMemoryBytes - 1}}},
		"unmapped group":        {"User", Spec{User: &User{GID: MaxGuestID() + 1}}},
		"grant over Docker's":   {"Docker", Spec{Docker: true, Mounts: []Mount{{Target: "/var/lib"}}}},
		"scratch in Docker's":   {"Docker", Spec{Docker: true, Scratch: &Scratch{Target: DockerDir + "/tmp"}}},
		"attachment at its own": {"Docker", Spec{Docker: true, Attachments: []Attachment{{Target: DockerDir}}}},
	} {
		wantComplaint(t, name, c.spec.ValidateForGVisor(), c.field)
	}
}
