package sandbox

import (
	"slices"
	"strings"
	"testing"

	"holdfast/sandbox/internal/linux"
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

func TestLandlockProbeAcceptsScopes(t *testing.T) {
	if readHostFacts().atLeast(6, 12) && linux.LandlockABI() == 5 {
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
