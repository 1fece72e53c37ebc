package sandbox

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
)

func abilityNamed(t *testing.T, list []Ability, name string) Ability {
	t.Helper()
	i := slices.IndexFunc(list, func(a Ability) bool { return a.Name == name })
	if i < 0 {
		t.Fatalf("no ability %s in %+v", name, list)
	}
	return list[i]
}

func TestAbilitiesAtTheirThresholds(t *testing.T) {
	version := func(h *hostFacts, controller string, v int) { h.controllers[controller] = cgroup.Location{Version: v} }
	for i, c := range []struct {
		name      string
		available bool
		change    func(*hostFacts)
	}{
		{"kernel", true, func(h *hostFacts) { h.kernel = [2]int{5, 12} }},
		{"kernel", true, func(h *hostFacts) { h.kernel = [2]int{6, 0} }},
		{"kernel", false, func(h *hostFacts) { h.kernel = [2]int{5, 11} }},
		{"kernel", false, func(h *hostFacts) { h.kernel = [2]int{4, 19} }},
		{"user_namespace", false, func(h *hostFacts) { h.usernsOff = true }},
		{"pid_namespace", true, func(h *hostFacts) { h.usernsOff = true }},
		{"pid_namespace", true, func(h *hostFacts) { h.nsLimits["pid"] = 1 }},
		{"user_ids", true, func(h *hostFacts) { h.uids, h.ids = [2]int{100, 10}, [][2]int{{0, 1}, {100, 10}} }},
		{"user_ids", false, func(h *hostFacts) { h.uids, h.ids = [2]int{99, 10}, [][2]int{{100, 10}} }},
		{"user_ids", false, func(h *hostFacts) { h.uids, h.ids = [2]int{101, 10}, [][2]int{{100, 10}} }},
		{"cgroup_cpuacct", true, func(*hostFacts) {}},
		{"cgroup_cpuacct", false, func(h *hostFacts) { version(h, cgroup.CPU, 1) }},
		{"cgroup_io", false, func(h *hostFacts) { delete(h.controllers, cgroup.IO) }},
		{"swap_accounting", true, func(h *hostFacts) { h.swapAccount = no }},
		{"swap_accounting", true, func(h *hostFacts) { h.swapKiB = 1 }},
		{"landlock", true, func(h *hostFacts) { h.landlock, h.allow = 2, []string{"landlock"} }},
		{"landlock_scope", true, func(h *hostFacts) { h.landlock = 6 }},
		{"landlock_scope", false, func(h *hostFacts) { h.landlock = 5 }},
		{"landlock_network", true, func(h *hostFacts) { h.landlock = 4 }},
		{"landlock_network", false, func(h *hostFacts) { h.landlock = 3 }},
		{"proc_mount", false, func(h *hostFacts) { h.procs = 0 }},
		{"proc_mount", false, func(h *hostFacts) { h.procMasks = []string{"/proc/kcore"} }},
		{"core_pattern", true, func(h *hostFacts) { h.corePattern, h.coreMax = "|/handler", 1 }},
		{"core_pattern", true, func(h *hostFacts) { h.corePattern, h.coreMax = "core", 0 }},
		{"apparmor_userns", false, func(h *hostFacts) { h.appArmor = true }},
		{"yama", true, func(h *hostFacts) { h.yama = "1" }},
		{"seccomp_log", true, func(h *hostFacts) { h.seccompLogged = "kill_process kill_thread" }},
		{"seccomp_log", false, func(h *hostFacts) { h.seccompLogged = "kill_process errno" }},
		{"socket_buffers", true, func(h *hostFacts) { h.memoryKiB, h.socketBytes = 8, 8<<10 }},
		{"socket_buffers", false, func(h *hostFacts) { h.memoryKiB, h.socketBytes = 9, 8<<10 }},
		{"socket_buffers", true, func(h *hostFacts) { h.memoryKiB = 9; version(h, cgroup.Memory, 1) }},
	} {
		h := ableHost()
		c.change(&h)
		a := abilityNamed(t, h.abilities(), c.name)
		if a.Available != c.available || a.Available && a.Remedy != "" || !a.Available && a.Enforced {
			t.Errorf("case %d: %+v, want available: %t", i, a, c.available)
		}
	}
}

func TestEachCapabilityIsNeeded(t *testing.T) {
	for name, bit := range map[string]int{
		"CAP_SYS_ADMIN": unix.CAP_SYS_ADMIN, "CAP_SETUID": unix.CAP_SETUID, "CAP_SETGID": unix.CAP_SETGID,
		"CAP_CHOWN": unix.CAP_CHOWN, "CAP_KILL": unix.CAP_KILL, "CAP_DAC_OVERRIDE": unix.CAP_DAC_OVERRIDE,
	} {
		h := ableHost()
		h.caps &^= 1 << bit
		if cannot := h.missing(); cannot == nil || cannot.Reason != "the node lacks "+name {
			t.Errorf("without %s: %v", name, cannot)
		}
	}
}

// Only a group that was made can tell whether swap is counted, and only the launcher whether proc can be mounted.
func TestWhatOnlyATrialCanTellIsNotRefusedBefore(t *testing.T) {
	h := ableHost()
	h.swapAccount, h.swapKiB, h.procs = unknown, 1, 0
	if cannot := h.missing(); cannot != nil {
		t.Error(cannot)
	}
	h.allow = []string{abilitySwap}
	if weaker := h.weaker(); len(weaker) > 0 {
		t.Errorf("it is said to lack %q", weaker)
	}
}

func TestOverlayNeedsANewKernelOrATrial(t *testing.T) {
	defer overlayWorked.Store(overlayWorked.Load())
	for _, c := range []struct {
		minor        int
		worked, want bool
	}{{18, false, false}, {19, false, true}, {18, true, true}} {
		overlayWorked.Store(c.worked)
		if err := (hostFacts{kernel: [2]int{5, c.minor}}).canOverlay(); (err == nil) != c.want {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestCgroupErrorsHaveTheirOwnRemedies(t *testing.T) {
	if got := cannotCgroup(fmt.Errorf("open: %w", &cgroup.ErrMissing{Controller: "pids"})); got.Ability != "cgroup_pids" {
		t.Errorf("without pids: %+v", got)
	}
	if got := cannotCgroup(fmt.Errorf("open: %w", cgroup.ErrBusy)); !strings.Contains(got.Remedy, "own name") {
		t.Errorf("with a busy parent: %+v", got)
	}
}

func TestFullDiskDoesNotFailTheTrialOfVolumes(t *testing.T) {
	failed := errors.New("failed")
	for name, c := range map[string]struct {
		trial          volumeTrial
		disk, writable bool
	}{
		"full":         {volumeTrial{dir: "/d", disk: failed, writable: failed, diskFull: true}, true, true},
		"no volume":    {volumeTrial{dir: "/d", disk: failed, writable: failed}, false, false},
		"no overlayfs": {volumeTrial{dir: "/d", writable: failed}, true, false},
	} {
		list := c.trial.abilities(ableHost())
		if abilityNamed(t, list, AbilityDisk).Available != c.disk || abilityNamed(t, list, AbilityWritable).Available != c.writable {
			t.Errorf("%s: %+v", name, list)
		}
	}
}

func TestOnlyOldTrialsAreRemoved(t *testing.T) {
	dir := t.TempDir()
	writeTree(t, dir, map[string]string{".holdfast-trial-old": "", ".holdfast-trial-running": "", "data": ""})
	for name, age := range map[string]time.Duration{".holdfast-trial-old": 2 * time.Hour, ".holdfast-trial-running": time.Minute, "data": 2 * time.Hour} {
		mustDo(t, os.Chtimes(dir+"/"+name, time.Time{}, time.Now().Add(-age)))
	}
	removeOldTrials(dir)
	wantTree(t, dir, map[string]string{".holdfast-trial-old": absent, ".holdfast-trial-running": "", "data": ""})
}
