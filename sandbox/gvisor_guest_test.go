package sandbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/agent"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/stdio"
)

func TestGuestsResultExplainsItsEnd(t *testing.T) {
	killed := func(reason EndReason, message string) Result {
		return Result{Reason: reason, ExitCode: -1, Signal: "SIGKILL", Message: message}
	}
	for name, c := range map[string]struct {
		exit    *agent.Exit
		why     EndReason
		use     cgroup.Usage
		alone   bool
		reached agent.Reached
		want    Result
	}{
		"exit":                 {exit: &agent.Exit{Status: 3 << 8}, alone: true, use: cgroup.Usage{OOMKills: 1, HostOOM: true}, want: Result{Reason: EndExit, ExitCode: 3}},
		"warning":              {exit: &agent.Exit{Warning: "a\x1bb"}, want: Result{Reason: EndExit, Message: "a b"}},
		"no program":           {exit: &agent.Exit{StartError: "a\nb"}, want: Result{Reason: EndStartFailed, ExitCode: -1, Message: "a b"}},
		"no program, stopped":  {exit: &agent.Exit{StartError: "a"}, why: EndCancelled, want: Result{Reason: EndCancelled, ExitCode: -1, Message: "a"}},
		"CPU time":             {why: EndCPUTime, want: killed(EndCPUTime, "of CPU time")},
		"cancelled":            {why: EndCancelled, alone: true, want: killed(EndCancelled, "")},
		"crashed":              {alone: true, want: killed(EndSignal, "crashed")},
		"ended with the node":  {want: killed(EndLost, "vanished")},
		"the machine's memory": {alone: true, use: cgroup.Usage{OOMKills: 1, HostOOM: true}, want: killed(EndLost, "not the task")},
		"a kill before a timeout": {why: EndTimeout, reached: agent.Reached{MemoryKills: 2, PIDs: true},
			want: Result{Reason: EndTimeout, ExitCode: -1, Signal: "SIGKILL", Message: "2 of its processes", MemoryReached: true}},
		"shared memory": {exit: &agent.Exit{}, reached: agent.Reached{Shm: true}, want: Result{Reason: EndExit}},
	} {
		got := (&Guest{endedAlone: c.alone, reached: c.reached}).judge(c.exit, c.why, c.use)
		wantResult(t, name, got, c.want)
		if got.MemoryKills != c.reached.MemoryKills || got.PIDsReached != c.reached.PIDs || got.ShmFull != c.reached.Shm {
			t.Errorf("%s: %+v, after the agent reported %+v", name, got, c.reached)
		}
	}
}

func TestGuestKeepsTheFirstReasonOfItsLife(t *testing.T) {
	stopped, dead := newGuest(nil, Spec{}), newGuest(nil, Spec{})
	stopped.noteReason(EndTimeout)
	dead.force()
	stopped.Kill(EndCancelled)
	dead.Kill(EndCancelled)
	if stopped.why != EndTimeout || !stopped.Stopping() || dead.Stopping() {
		t.Errorf("the reasons are %q and %q, want a timeout and none", stopped.why, dead.why)
	}
}

func TestGuestsLimitsOnTheHost(t *testing.T) {
	for name, c := range map[string]struct {
		millis, maxMillis int64
		boost, throttle   bool
		quota             string
	}{
		"plain":                   {millis: 500, quota: "50000"},
		"with a maximum":          {millis: 500, maxMillis: 3000, quota: "300000"},
		"boosted":                 {millis: 500, boost: true, quota: "200000"},
		"a boost takes nothing":   {millis: 4000, boost: true, quota: "400000"},
		"throttled":               {millis: 500, maxMillis: 3000, throttle: true, quota: "2000"},
		"a throttle adds nothing": {millis: 10, throttle: true, quota: "1000"},
		"boosted while throttled": {millis: 500, boost: true, throttle: true, quota: "200000"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGuest(nil, Spec{Limits: Limits{MemoryBytes: 256 << 20, PIDs: 10, CPUMillis: c.millis, MaxCPUMillis: c.maxMillis}})
			g.group = groupOfFiles(t, map[string]string{"memory.max": "", "cpu.max": "", "pids.max": ""})
			g.boosted = c.boost
			mustDo(t, g.Throttle(c.throttle))
			wantTree(t, g.group.Dirs()[0], map[string]string{"cpu.max": c.quota + " 100000", "memory.max": fmt.Sprint((256 + 96 + 32) << 20), "pids.max": "542"})
			g.die()
			if err := g.limit(false); !errors.Is(err, errEnded) {
				t.Errorf("a killed guest was limited again: %v", err)
			}
		})
	}
}

func TestWhichGuestsAreAdmitted(t *testing.T) {
	g := NewGVisor(new(Runtime), t.TempDir())
	g.ranges = newSlots(3)
	admit := func(change func(*Spec)) (*Guest, error) {
		spec := Spec{ID: "a", Command: []string{"true"}, Writable: true, RootFS: "/image", Overlay: &Overlay{Volume: &Volume{onDisk: true}}}
		change(&spec)
		return g.newAdmitted(spec, AgentProgram{})
	}
	for name, change := range map[string]func(*Spec){
		"read-only":     func(s *Spec) { s.Writable = false },
		"node programs": func(s *Spec) { s.NodePrograms = true },
		"in memory":     func(s *Spec) { s.Overlay.Volume.onDisk = false },
	} {
		_, err := admit(change)
		wantComplaint(t, name, err, "Writable")
	}
	_, err := admit(func(s *Spec) { s.Network = NetworkNone })
	wantComplaint(t, "no network", err, "Network")
	plain := func(*Spec) {}
	first, err := admit(plain)
	mustDo(t, err)
	second, err := admit(plain)
	mustDo(t, err)
	if second.firstID-first.firstID < 65536 {
		t.Errorf("their IDs begin at %d and %d", first.firstID, second.firstID)
	}
	if _, err := admit(plain); !errors.Is(err, errTooManyGuests) {
		t.Fatalf("without a free range: %v", err)
	}
	g.release(second)
	third, err := admit(plain)
	mustDo(t, err)
	if third.firstID != second.firstID {
		t.Errorf("its IDs begin at %d, but those at %d were free", third.firstID, second.firstID)
	}
	g.release(first)
	g.release(third)
	g.Close()
	if _, err := admit(plain); !errors.Is(err, ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

func TestWhatTheAgentIsToldToRun(t *testing.T) {
	const bundle = SecretsFolder + "/" + CABundleSecret
	spec := Spec{
		Command: []string{"make"}, Env: []string{"TOKEN=x"}, WorkDir: "/w", User: &User{1, 2}, Limits: Limits{MemoryBytes: 3, PIDs: 4},
		Ending: Ending{OnlyFilters: true, Outputs: []string{"/out"}, FailIfBusy: true, BestEffort: true}, TolerateLimits: true,
	}
	want := agent.Run{
		Command: [][]byte{[]byte("make")}, Env: [][]byte{[]byte("TOKEN=x")}, WorkDir: "/w", UID: 1, GID: 2, MemoryBytes: 3, PIDs: 4,
		OnlyFilters: true, Outputs: []string{"/out"}, FailIfBusy: true, BestEffort: true, TolerateLimits: true, OneOutput: true,
	}
	check := func(name string) {
		t.Helper()
		if got := newGuest(nil, spec).runRequest(Streams{Stdout: os.Stdout, Stderr: os.Stdout}); !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\n got %+v\nwant %+v", name, got, want)
		}
	}
	check("a command")
	spec.Idle, spec.Docker, spec.Env = true, true, []string{"TOKEN=x", "https_proxy=p", "PIP_CERT=" + bundle}
	want.Command, want.Env, want.OneOutput = nil, nil, false
	want.Docker, want.DockerEnv = true, [][]byte{[]byte("https_proxy=p")}
	check("idle, with Docker")
	spec.Secrets = []Secret{{Name: JavaTrustStoreSecret}}
	want.DockerCAs, want.DockerCAVariables = bundle, []string{"PIP_CERT"}
	check("with its own CAs")
}

func TestWhatCannotBeCheckpointed(t *testing.T) {
	for want, spec := range map[string]Spec{"scratch": {Scratch: &Scratch{}}, "build": {Build: true}, "Docker": {Docker: true}} {
		if _, err := newGuest(nil, spec).Checkpoint(t.Context(), "/none"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error about %s", err, want)
		}
	}
	g := newGuest(nil, Spec{})
	if !g.MayCheckpoint() || newGuest(nil, Spec{Docker: true}).MayCheckpoint() {
		t.Error("only Docker should rule out the first checkpoint")
	}
	for ago, want := range map[time.Duration]bool{time.Minute: false, time.Hour: true} {
		g.refusedAt.Store(new(time.Now().Add(-ago)))
		if g.MayCheckpoint() != want {
			t.Errorf("%v after a refusal it may try again: %t", ago, !want)
		}
	}
}

func TestOnlyDeletedFilesOnDiskCountForASave(t *testing.T) {
	before, err := deletedOpenBytes(os.Getpid())
	mustDo(t, err)
	dir := diskDir(t)
	named, errNamed := os.Create(dir + "/named")
	deleted, errDeleted := os.Create(dir + "/deleted")
	inMemory, errMemory := stdio.NewStdin()
	mustDo(t, errNamed, errDeleted, errMemory)
	again, err := linux.DuplicateFile(deleted)
	defer linux.CloseFiles([]*os.File{named, deleted, inMemory, again})
	mustDo(t, err, named.Truncate(1), deleted.Truncate(20), inMemory.Truncate(300), os.Remove(dir+"/deleted"))
	if after, err := deletedOpenBytes(os.Getpid()); err != nil || after-before != 20 {
		t.Errorf("%d more bytes count (%v), want 20", after-before, err)
	}
}

func TestRestoredGuestTakesOverItsImagesState(t *testing.T) {
	spec := Spec{Attachments: []Attachment{{Target: "/a"}}, SeparateTmp: true}
	saved := newGuest(nil, spec).stamp()
	saved.Keys, saved.Connections = agent.NewKeys(), []connection{{GuestPort: 80}}
	text, err := json.Marshal(saved)
	mustDo(t, err)
	dir := t.TempDir()
	writeTree(t, dir, map[string]string{stampFile: string(text)})
	spec.SeparateTmp = false
	g := newGuest(nil, spec)
	mustDo(t, g.adoptStamp(dir))
	if g.keys != saved.Keys || !g.mountsTmp || !g.startsRouted() || !slices.Equal(g.severed, saved.Connections) {
		t.Errorf("after %s: %+v", text, g)
	}
	spec.Attachments = []Attachment{{Target: "/a", Volume: &Volume{}}}
	if _, unfit := errors.AsType[*ErrUnfitImage](newGuest(nil, spec).adoptStamp(dir)); !unfit {
		t.Error("an attachment became writable under a memory image")
	}
}

func TestGuestStartsWithARouteOnlyToItsGateway(t *testing.T) {
	gateway := Spec{Gateway: func(*Gateway, error) {}}
	if got := []bool{(&Guest{}).startsRouted(), (&Guest{spec: gateway}).startsRouted(), (&Guest{spec: gateway, early: true}).startsRouted()}; !slices.Equal(got, []bool{false, true, false}) {
		t.Errorf("without a gateway, with one, and booted early: %v", got)
	}
}

func TestRunscsLastWordsAreReported(t *testing.T) {
	for log, want := range map[string]string{
		"":                                       "exit status",
		"first\nplain\x1btext\n":                 "plain text",
		"first\n" + `{"msg":"cause\nits stack"}`: "cause",
	} {
		if got := lastLine(log, errors.New("exit status")); got != want {
			t.Errorf("%q: got %q, want %q", log, got, want)
		}
	}
}
