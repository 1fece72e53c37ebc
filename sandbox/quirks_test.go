package sandbox

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// runtimeOnHost starts real sandboxes on this host, with some of its facts replaced.
func runtimeOnHost(t *testing.T, cfg Config, change func(*hostFacts)) *Runtime {
	t.Helper()
	needRoot(t)
	host := readHostFacts()
	change(&host)
	cfg.CgroupParent = newParent()
	r, err := newRuntimeOn(host, cfg, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

func reportsLack(r *Runtime, name string) bool {
	return slices.ContainsFunc(Examination{Abilities: r.Abilities()}.Lacks(), func(a Ability) bool { return a.Name == name && a.Remedy != "" })
}

func TestLandlockWithoutSignalScope(t *testing.T) {
	for refusal, want := range map[error]int{nil: 6, unix.EINVAL: 5, unix.EMFILE: 6} {
		got := usableLandlock(6, func(a unix.LandlockRulesetAttr) error {
			if a.Scoped&unix.LANDLOCK_SCOPE_SIGNAL != 0 {
				return refusal
			}
			return nil
		})
		if got != want {
			t.Errorf("with %v: ABI %d, want %d", refusal, got, want)
		}
	}
	if readHostFacts().atLeast(6, 12) && landlockABI() == 5 {
		t.Error("the probe rejects a kernel that has scopes")
	}
}

func TestLandlockABI1(t *testing.T) {
	abi1 := func(h *hostFacts) { h.landlock = 1 }
	r := runtimeOnHost(t, Config{}, abi1)
	if r.Check() != nil || len(r.Weaker()) > 0 || !reportsLack(r, "landlock_rename") {
		t.Errorf("want Landlock enforced and its restriction reported: %+v", r.Abilities())
	}
	r = runtimeOnHost(t, Config{AllowMissing: []string{"landlock"}}, abi1)
	// mv would hide EXDEV by copying. Only a task outside any Landlock domain can write to /proc.
	o := runSpec(t, r, shell("cd /tmp && mkdir d && touch f && ln f d/f && echo name >/proc/self/comm"))
	wantExit(t, o, 0)
	if !slices.Equal(o.Weaker, []string{"landlock"}) || reportsLack(r, "landlock_rename") {
		t.Errorf("weaker %v, abilities %+v", o.Weaker, r.Abilities())
	}
}

func TestCorePatternSocket(t *testing.T) {
	r := runtimeOnHost(t, Config{}, func(h *hostFacts) { h.corePattern = "@@/run/coredump.socket" })
	if o := runSpec(t, r, shell("echo 3 >/proc/self/coredump_filter; cat /proc/self/coredump_filter")); o.stdout != "00000000\n" {
		t.Errorf("a core dump would include memory: %s", o)
	}
	if !reportsLack(r, "crash_privacy") {
		t.Error("the handler is not reported")
	}
}

func TestUIDRangeInAContainer(t *testing.T) {
	container := func(h *hostFacts) { h.ids = [][2]int{{0, 65536}} }
	if err := runtimeOnHost(t, Config{}, container).Check(); err == nil || !strings.Contains(err.Error(), "sandbox.uid_base") {
		t.Errorf("the error does not name the setting: %v", err)
	}
	wantExit(t, runSpec(t, runtimeOnHost(t, Config{UIDBase: 40000, UIDCount: 1000}, container), shell("true")), 0)
}

// Ubuntu's AppArmor confines whoever creates a user namespace without CAP_SYS_ADMIN.
// This runs the init's steps up to that call on a disposable thread.
func TestUserNamespaceIsCreatedWithSysAdmin(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const user = 2_000_000_000
	l := &launcher{im: launcherImage(t)}
	s := l.script(0, thenExit)
	s.setIDs(user, user)
	s.ownUserNamespace(userIDs{taskID, taskID})
	names, err := s.end()
	if err != nil {
		t.Fatal(err)
	}
	steps, _, _ := l.im.script()
	steps = steps[:slices.IndexFunc(steps, func(st step) bool { return st.trap == unix.SYS_UNSHARE })]
	var caps [2]unix.CapUserData
	var uid int
	done := make(chan error)
	onThread(func() {
		for _, st := range steps {
			if _, _, e := unix.RawSyscall(st.trap, st.args[0], st.args[1], st.args[2]); e != 0 {
				done <- fmt.Errorf("%s: %w", names[st.id], e)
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
