package launcher

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/rawclone"
	"holdfast/sandbox/seccomp"
)

func launcherImage(t *testing.T) *rawclone.Image {
	im, err := rawclone.NewImage()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(im.Free)
	return im
}

func testScript(t *testing.T, req *protocol.SandboxRequest) ([]string, error) {
	policy, err := seccomp.Task()
	if err != nil {
		t.Fatal(err)
	}
	filter, err := seccomp.Compile(policy)
	if err != nil {
		t.Fatal(err)
	}
	l := &launcher{im: launcherImage(t), filters: map[filterKind][]unix.SockFilter{{}: filter}, lastCap: 40, ignored: []int{17}, landlock: 7, limits: layout.TaskLimits(),
		base: base{dirs: []string{"/usr", "/etc", "/dev"}, links: map[string]string{"/bin": "usr/bin"}, masks: []string{"/proc/kcore"}, voids: []string{"/proc/acpi"}}}
	return l.write(req, make([]int, req.Descriptors()))
}

// The order in which layers go up matters.
func TestScriptOrder(t *testing.T) {
	names, err := testScript(t, &protocol.SandboxRequest{As: protocol.TaskUser{UID: 7}, Cgroups: 2, TmpBytes: 1 << 20, Mounts: []protocol.MountTarget{{Target: "/data", Dir: true, Writable: true}}})
	if err != nil {
		t.Fatal(err)
	}
	last := -1
	for _, want := range []string{
		"keep the socket", "die with the launcher", "enter the cgroup", "unshare the cgroup namespace", "mount proc",
		"enter the template of roots", "unshare the mount namespace", "attach proc", "mask /proc/kcore", "mount /tmp",
		"mount a root", "pivot", "drop the old root", "attach the grant at /data", "make the root read-only", "bring lo up", "set user",
		"unshare the user namespace", "forbid user namespaces below", "drop capabilities", "be undumpable", "set no_new_privs",
		"allow changes in /data", "enforce the Landlock rules", "take the command's streams", "close everything else", "install the seccomp filter",
	} {
		at := slices.Index(names[last+1:], want)
		if at < 0 {
			t.Fatalf("%q is not after %q in %q", want, names[max(last, 0)], names)
		}
		last += 1 + at
	}
	if last != len(names)-1 {
		t.Errorf("%q come after the last layer", names[last+1:])
	}
}

func TestScriptDoesNotOverflow(t *testing.T) {
	req := &protocol.SandboxRequest{As: protocol.TaskUser{UID: 7}}
	for range 3000 {
		req.Mounts = append(req.Mounts, protocol.MountTarget{Target: "/x", Dir: true})
	}
	if _, err := testScript(t, req); err == nil {
		t.Error("a script beyond its image was accepted")
	}
}

// The descriptor of the Landlock rules never takes the place of another.
func TestRuleFD(t *testing.T) {
	for _, c := range []struct {
		given []int
		want  int
	}{{[]int{5, 6, 7}, fewRuleFD}, {[]int{5, 70, 7}, manyRuleFD}, {[]int{fewRuleFD - scriptFDs}, manyRuleFD}} {
		if got := ruleFD(c.given); got != c.want {
			t.Errorf("%d beside %v, want %d", got, c.given, c.want)
		}
	}
}

// Ubuntu's AppArmor confines whoever creates a user namespace without CAP_SYS_ADMIN.
// This runs the init's steps up to that call on a disposable thread.
func TestUserNamespaceIsCreatedWithSysAdmin(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("needs root")
	}
	const user = 2_000_000_000
	l := &launcher{im: launcherImage(t)}
	s := l.script(0, rawclone.ThenExit)
	s.setIDs(user, user)
	s.ownUserNamespace(linux.UserIDs{UID: layout.TaskID, GID: layout.TaskID})
	names, err := s.End()
	if err != nil {
		t.Fatal(err)
	}
	steps, _, _ := l.im.Script()
	steps = steps[:slices.IndexFunc(steps, func(st rawclone.Step) bool { return st.Trap == unix.SYS_UNSHARE })]
	var caps [2]unix.CapUserData
	var uid int
	done := make(chan error)
	linux.OnThread(func() {
		for _, st := range steps {
			if _, _, e := unix.RawSyscall(st.Trap, st.Args[0], st.Args[1], st.Args[2]); e != 0 {
				done <- fmt.Errorf("%s: %w", names[st.ID], e)
				return
			}
		}
		uid = unix.Geteuid()
		done <- unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &caps[0])
	})
	if err := <-done; err != nil || uid != user || caps[0].Effective&(1<<unix.CAP_SYS_ADMIN) == 0 {
		t.Errorf("user %d, capabilities %#x, error %v", uid, caps[0].Effective, err)
	}
}

func TestLandlockOpensOnlyWritableInnerGrants(t *testing.T) {
	names, err := testScript(t, &protocol.SandboxRequest{As: protocol.TaskUser{UID: 7}, Mounts: []protocol.MountTarget{
		{Target: "/data", Dir: true},
		{Target: "/data/in", Dir: true, Nested: true},
		{Target: "/data/out", Dir: true, Nested: true, Writable: true},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for target, want := range map[string]bool{"/data": false, "/data/in": false, "/data/out": true} {
		if got := slices.Contains(names, "allow changes in "+target); got != want {
			t.Errorf("Landlock allows changes in %s: %t", target, got)
		}
	}
}

// Landlock allows changes everywhere in a writable root, so only the mount protects /proc.
func TestProcOfAWritableRootIsReadOnlyUnlessAskedFor(t *testing.T) {
	for _, c := range []struct{ gpu, writableProc bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		req := &protocol.SandboxRequest{As: protocol.TaskUser{UID: 7}, Off: protocol.CtlSeccomp, Writable: true, GPU: c.gpu, WritableProc: c.writableProc}
		names, err := testScript(t, req)
		if err != nil {
			t.Fatal(err)
		}
		if readOnly := slices.Contains(names, "make /proc read-only"); readOnly == c.writableProc {
			t.Errorf("%+v: /proc is read-only: %t", c, readOnly)
		}
	}
}

// Elsewhere /proc is a writable mount, and only Landlock protects it.
func TestLandlockOpensProcOnlyIfAskedFor(t *testing.T) {
	for _, c := range []struct{ gpu, writableProc bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		req := &protocol.SandboxRequest{As: protocol.TaskUser{UID: 7}, Off: protocol.CtlSeccomp, GPU: c.gpu, WritableProc: c.writableProc}
		names, err := testScript(t, req)
		if err != nil {
			t.Fatal(err)
		}
		if open := slices.Contains(names, "allow changes in /proc"); open != c.writableProc {
			t.Errorf("%+v: Landlock allows changes in /proc: %t", c, open)
		}
	}
}
