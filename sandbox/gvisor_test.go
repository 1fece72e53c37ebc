package sandbox

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/agent"
)

func TestGVisorVersionIsTheOneThatIsBuilt(t *testing.T) {
	module, err := os.ReadFile("../.ci/gvisor/go.mod")
	if err != nil || !strings.Contains(string(module), "gvisor.dev/gvisor "+GVisorVersion) {
		t.Errorf(".ci/gvisor/go.mod does not require %s: %v", GVisorVersion, err)
	}
}

// This test binary is such a program: it does not call guest.RunIfAgent.
func TestProgramWithoutTheAgentDoesNotTryGVisor(t *testing.T) {
	g := NewGVisor(new(Runtime), t.TempDir())
	defer g.Close()
	if a := g.Try(t.Context(), t.TempDir()); a.Available || a.Need != NeedNote || !strings.Contains(a.Remedy, "RunIfAgent") {
		t.Errorf("%+v, want a note that names RunIfAgent", a)
	}
}

// guards P11
func TestStampTellsWhatChanged(t *testing.T) {
	g := &Guest{program: AgentProgram{Digest: "1"}, spec: Spec{Mounts: []Mount{{Target: "/data"}}, Limits: Limits{MemoryBytes: 1 << 30}}}
	for want, change := range map[string]func(*stamp){
		"":                  func(*stamp) {},
		"version of gVisor": func(s *stamp) { s.GVisor = "v0" },
		"build of holdfast": func(s *stamp) { s.Program = "0" },
		"newer release":     func(s *stamp) { s.Protocol = agent.Version + 1 },
		"mounts":            func(s *stamp) { s.Mounts = nil },
	} {
		saved := g.stamp()
		change(&saved)
		text, _ := json.Marshal(saved)
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, stampFile), text, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := g.adoptStamp(dir); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want an error about %q", err, want)
		}
	}
}

func TestImageMustFitASmallerMemoryLimit(t *testing.T) {
	g := &Guest{spec: Spec{Limits: Limits{MemoryBytes: 64 * mib}}}
	saved := g.stamp()
	saved.MemoryBytes *= 2
	text, _ := json.Marshal(saved)
	for size, fits := range map[int64]bool{32 * mib: true, 100 * mib: false} {
		dir := t.TempDir()
		pages := filepath.Join(dir, "pages.img")
		if err := errors.Join(os.WriteFile(filepath.Join(dir, stampFile), text, 0o600), os.WriteFile(pages, nil, 0o600), os.Truncate(pages, size)); err != nil {
			t.Fatal(err)
		}
		if err := g.adoptStamp(dir); (err == nil) != fits || err != nil && !strings.Contains(err.Error(), "memory limit") {
			t.Errorf("an image of %d MiB: %v", size/mib, err)
		}
	}
}

func TestGuestsCauseOfDeath(t *testing.T) {
	const killed = uint32(unix.SIGKILL)
	for name, c := range map[string]struct {
		exit *agent.Exit
		why  EndReason
		use  cgroup.Usage
		want EndReason
	}{
		"its command at the limit":          {exit: &agent.Exit{Status: killed, MemoryKills: 1}, want: EndOutOfMemory},
		"a child at the limit, and success": {exit: &agent.Exit{MemoryKills: 1}, want: EndExit},
		"the whole sandbox at the limit":    {use: cgroup.Usage{OOMKills: 1}, want: EndOutOfMemory},
		"the machine out of memory":         {use: cgroup.Usage{OOMKills: 1, HostOOM: true}, want: EndLost},
		"gone without a report":             {want: EndLost},
		"a timeout after a child's kill":    {exit: &agent.Exit{Status: killed, MemoryKills: 1}, why: EndTimeout, want: EndTimeout},
	} {
		if got := new(Guest).judge(c.exit, c.why, c.use); got.Reason != c.want {
			t.Errorf("%s: %+v, want %s", name, got, c.want)
		}
	}
}

func TestGVisorThatHasWorkedNeedsNoInstallation(t *testing.T) {
	g := &GVisor{trial: errors.New("gVisor did not start within 30s")}
	for _, worked := range []bool{false, true} {
		g.worked.Store(worked)
		if a := g.Ability(); a.Available || (a.Remedy == RemedyGVisor) == worked {
			t.Errorf("has worked: %t, and its ability is %+v", worked, a)
		}
	}
}
