package sandbox

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

var (
	labRunner = User{UID: 4001, GID: 4100}
	labGuest  = User{UID: 4002, GID: 4100}
)

func hostUserRuntime(t *testing.T) *Runtime {
	t.Helper()
	return runtimeOf(t, Config{Warm: 2, HostUsers: []User{labGuest, labRunner}}, 0)
}

// rootsDir makes a directory of root and a group, with a file that only root can read.
func rootsDir(t *testing.T, group int, mode fs.FileMode) string {
	t.Helper()
	dir := t.TempDir()
	mustDo(t, os.Chown(dir, 0, group), os.Chmod(dir, mode), os.WriteFile(filepath.Join(dir, "private"), []byte("secret"), 0o600))
	return dir
}

// checkSharedDirectory writes through source, and looks at the result in backing.
func checkSharedDirectory(t *testing.T, r *Runtime, source, backing, refusal string) {
	t.Helper()
	spec := shell(`mkdir /lab/run && echo result > /lab/run/out && echo "$(id -u):$(id -g) $(stat -c %u:%g /lab/run/out /run/secrets/s /scratch | uniq)" > /dev/stdout
		cat /lab/private; chmod u+s /lab/run/out; exit 0`)
	spec.Mounts = []Mount{{Source: source, Target: "/lab", Writable: true}}
	spec.Secrets = []Secret{{Name: "s", Value: []byte("v")}}
	spec.Scratch = &Scratch{Target: "/scratch", Bytes: 1 << 20, Inodes: 64}
	_, err := r.Start(t.Context(), withDefaults(spec), Streams{})
	if bad, ok := errors.AsType[*ErrInvalidSpec](err); !ok || !strings.Contains(bad.Reason, refusal) || !strings.Contains(bad.Reason, ":rw:user=") {
		t.Fatalf("without a host user: %v", err)
	}
	spec.Mounts[0].HostUser = labRunner
	o := runSpec(t, r, spec)
	if o.stdout != "1000:1000 1000:1000\n" || !strings.Contains(o.stderr, "private: Permission denied") {
		t.Fatalf("%s", o)
	}
	info, err := os.Stat(filepath.Join(backing, "run/out"))
	mustDo(t, err)
	if st := info.Sys().(*syscall.Stat_t); (User{st.Uid, st.Gid}) != labRunner || info.Mode()&fs.ModeSetuid != 0 {
		t.Errorf("on the host the file has owner %d:%d and mode %v", st.Uid, st.Gid, info.Mode())
	}
}

// guards P7
func TestHostUserWritesSharedDirectories(t *testing.T) {
	r := hostUserRuntime(t)
	group := rootsDir(t, int(labRunner.GID), fs.ModeSetgid|0o775)
	checkSharedDirectory(t, r, group, group, "neither user 0")
	sticky := rootsDir(t, 0, fs.ModeSticky|0o777)
	checkSharedDirectory(t, r, sticky, sticky, "neither user 0")

	unmappable := t.TempDir()
	mustDo(t, unix.Mount("ramfs", unmappable, "ramfs", 0, ""))
	t.Cleanup(func() { mustDo(t, unix.Unmount(unmappable, unix.MNT_DETACH)) })
	mustDo(t, os.Chown(unmappable, 4000, int(labRunner.GID)), os.Chmod(unmappable, 0o770), os.WriteFile(unmappable+"/private", nil, 0o600))
	checkSharedDirectory(t, r, unmappable, unmappable, "cannot map owners")

	// The account has the rights that the host gives it, and no more.
	spec := shell("rm -r /lab/run")
	spec.Mounts = []Mount{{Source: sticky, Target: "/lab", Writable: true, HostUser: labGuest}}
	if o := runSpec(t, r, spec); o.ExitCode == 0 {
		t.Errorf("one user removed another's files: %s", o)
	}
	spec.Mounts = append(spec.Mounts, Mount{Source: group, Target: "/other", HostUser: labRunner})
	if err := withDefaults(spec).Validate(); err == nil || !strings.Contains(err.Error(), "a task has one user") {
		t.Errorf("two users: %v", err)
	}
	spec.Mounts = []Mount{{Source: group, Target: "/lab", HostUser: User{4003, 4100}}}
	if _, err := r.Start(t.Context(), withDefaults(spec), Streams{}); err == nil || !strings.Contains(err.Error(), "not in Config.HostUsers") {
		t.Errorf("an unlisted user: %v", err)
	}
}

func TestHostUserWithVolumesAndOtherGrants(t *testing.T) {
	r := hostUserRuntime(t)
	spec := writable(t, shell(`echo a > /new && echo b >> /work/input && echo c > /own/new && echo d > /lab/new`))
	spec.Volume = spec.Overlay.Volume
	spec.Volume.target = "/work"
	spec.VolumeLayers = []string{layerWith(t, "input", "a\n")}
	spec.Mounts = []Mount{
		{Source: hostDir(t, 1234, 0o700, 0o600), Target: "/own", Writable: true},
		{Source: rootsDir(t, 0, 0o777), Target: "/lab", Writable: true, HostUser: labRunner},
	}
	wantExit(t, runSpec(t, r, spec), 0)
}

func TestHostUsersAreChecked(t *testing.T) {
	for _, u := range []User{{0, 4100}, {4001, 0}, {100_010, 4100}, {4001, 100_010}} {
		if _, _, err := idMaps(Config{UIDBase: 100_000, UIDCount: 1000, HostUsers: []User{u}}); err == nil {
			t.Errorf("%v was accepted", u)
		}
	}
}

func TestHostUserNeedsAListedGroup(t *testing.T) {
	spec := withDefaults(shell("true"))
	spec.Mounts = []Mount{{Source: diskDir(t), Target: "/lab", HostUser: User{labRunner.UID, labRunner.GID + 1}}}
	_, err := hostUserRuntime(t).Start(t.Context(), spec, Streams{})
	wantComplaint(t, "an unlisted group", err, "Mounts")
}
