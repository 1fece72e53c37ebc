package sandbox

import (
	"slices"
	"strings"
	"testing"

	"holdfast/sandbox/internal/linux"
)

// wantMountFlags runs a spec, and compares the restrictions of the topmost mount at each point.
// No mount at all may honour setuid bits, nor devices outside /dev.
func wantMountFlags(t *testing.T, r *Runtime, spec Spec, want map[string]string) {
	t.Helper()
	spec.Command = shell(`while read -r _ _ _ _ point options _; do echo "$point $options"; done </proc/self/mountinfo`).Command
	o := runSpec(t, r, spec)
	wantExit(t, o, 0)
	got := map[string]string{}
	for line := range strings.Lines(o.stdout) {
		point, options, _ := strings.Cut(strings.TrimSpace(line), " ")
		flags := slices.DeleteFunc(strings.Split(options, ","), func(flag string) bool {
			return !slices.Contains([]string{"ro", "rw", "nosuid", "nodev", "noexec"}, flag)
		})
		got[point] = strings.Join(flags, ",")
		holdsNoDevices := !linux.WithinAny(point, []string{"/dev", "/proc", "/sys", "/etc"})
		if !slices.Contains(flags, "nosuid") || holdsNoDevices && !slices.Contains(flags, "nodev") {
			t.Errorf("%s is mounted %s", point, options)
		}
	}
	for point, flags := range want {
		if got[point] != flags {
			t.Errorf("%s is mounted %q, want %q", point, got[point], flags)
		}
	}
}

func TestFlagsOfEachMount(t *testing.T) {
	const readOnly, writableDir = "ro,nosuid,nodev", "rw,nosuid,nodev"
	r := deviceRuntime(t, 0)
	newVolume := func(t *testing.T, target string) *Volume {
		v, err := NewMemoryVolume(target, 1<<20)
		mustDo(t, err)
		t.Cleanup(func() { v.Close() })
		return v
	}
	t.Run("the host's programs", func(t *testing.T) {
		spec := Spec{
			Mounts:  []Mount{{Source: diskDir(t), Target: "/in"}, {Source: ownedDir(t, diskDir(t)+"/out", 4321, 4321, 0o755), Target: "/out", Writable: true}},
			Scratch: &Scratch{Target: "/scratch", Bytes: 1 << 20, Inodes: 16},
			Secrets: []Secret{{Name: "key"}},
			Volume:  newVolume(t, "/work"),
		}
		wantMountFlags(t, r, spec, map[string]string{
			"/": readOnly, "/usr": readOnly, "/in": readOnly, "/out": writableDir, "/scratch": writableDir, "/work": writableDir,
			"/tmp": writableDir, "/dev/shm": writableDir + ",noexec", "/proc/sys": readOnly + ",noexec", "/dev/null": "ro,nosuid,noexec",
			SecretsFolder: writableDir + ",noexec", // its file system is read-only
		})
	})
	t.Run("an image with devices", func(t *testing.T) {
		spec := withZeros(Spec{RootFS: rootFSWith(t, "/bin/sh")})
		spec.Devices.Files = []DeviceFile{{Path: DriverDir + "/lib", Source: diskDir(t)}}
		wantMountFlags(t, r, spec, map[string]string{"/": readOnly, "/dev": "ro,nosuid", "/sys": "ro,nosuid", DriverDir + "/lib": readOnly})
	})
	t.Run("a writable image with attachments", func(t *testing.T) {
		spec := writable(t, Spec{Attachments: []Attachment{
			{Target: "/one", Layers: []string{diskDir(t)}},
			{Target: "/two", Layers: []string{diskDir(t), diskDir(t)}},
			{Target: "/changes", Layers: []string{diskDir(t)}, Volume: newVolume(t, "")},
		}})
		wantMountFlags(t, r, spec, map[string]string{
			"/": writableDir, "/proc": readOnly + ",noexec", "/one": readOnly, "/two": readOnly, "/changes": writableDir,
			"/usr/local/bin/sudo": readOnly,
		})
	})
}
