package sandbox

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/prover"
)

// On the host itself the checks that may run there find a way out: none of them
// holds for the wrong reason. The others are shown to fail by switching walls off.
func TestWallsFailOnTheHost(t *testing.T) {
	needRoot(t)
	r := testRuntime(t, 0)
	c, closeHost, err := r.hostTargets()
	if err != nil {
		t.Fatal(err)
	}
	defer closeHost()
	// Signal 0 reaches and does nothing; all else here only looks.
	harmless := []string{"identity", "namespaces", "host_files", "host_processes", "signals", "network", "read_only_root"}
	for _, w := range prover.Checks {
		if !slices.Contains(harmless, w.Name) {
			continue
		}
		p := w.Run(c)
		if len(p.Could) == 0 || p.Tries == 0 {
			t.Errorf("%s holds on the host", w.Name)
		}
		if w.Name != "network" {
			continue
		}
		want := []string{c.Dial[0][1], c.Dial[1][1]}
		if routes := strings.Split(strings.TrimSpace(linux.ReadText("/proc/net/route")), "\n"); len(routes) > 1 && !strings.HasPrefix(routes[1], "lo\t") {
			want = append(want, "a route through")
		}
		for _, target := range want {
			if !slices.ContainsFunc(p.Could, func(s string) bool { return strings.Contains(s, target) }) {
				t.Errorf("%s was not reached: %v", target, p.Could)
			}
		}
	}
}

// Root of a user namespace may open files of the kernel for writing that belong to the
// host's root: both checks of them say so. Nothing is written.
func TestWallsFailForRoot(t *testing.T) {
	needRoot(t)
	for _, name := range []string{"sysctls", "kernel_files"} {
		cmd := exec.Command(prober(t), name)
		cmd.Env = append(os.Environ(), "HOLDFAST_PROBE=wall")
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  unix.CLONE_NEWUSER,
			UidMappings: []syscall.SysProcIDMap{{Size: 1}}, GidMappings: []syscall.SysProcIDMap{{Size: 1}},
		}
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), "for writing") {
			t.Errorf("%s holds for root of a user namespace: %s, %v", name, out, err)
		}
	}
}

func init() { probes["wall"] = probeWall }

// probeWall tries one wall and prints what it could do.
func probeWall(args []string) {
	for _, w := range prover.Checks {
		if w.Name == args[0] {
			fmt.Println(strings.Join(w.Run(prover.Challenge{}).Could, "\n"))
		}
	}
}

// Every check has a name of its own, and a sentence.
func TestWallsAreNamed(t *testing.T) {
	seen := map[string]bool{}
	for _, c := range newProof("x").Checks {
		if seen[c.Name] || c.Name == "" || c.Tries == "" || c.Outcome != NotTried || c.Detail != "x" {
			t.Errorf("%+v", c)
		}
		seen[c.Name] = true
	}
}
