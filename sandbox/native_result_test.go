package sandbox

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/protocol"
)

// groupOfFiles returns a group of cgroup v2 whose files are plain ones with the given contents.
func groupOfFiles(t *testing.T, files map[string]string) *cgroup.Group {
	t.Helper()
	base := t.TempDir()
	writeTree(t, base, map[string]string{"cgroup.subtree_control": "", "holdfast-n/cgroup.subtree_control": "", "holdfast-n/pids.max": ""})
	locations := map[string]cgroup.Location{}
	for _, c := range cgroup.Required {
		locations[c] = cgroup.Location{Controller: c, Version: 2, Mount: base, Base: base}
	}
	m, err := cgroup.Open(locations, "n")
	mustDo(t, err)
	t.Cleanup(func() { m.Close() })
	g, err := m.New("a", false)
	mustDo(t, err)
	writeTree(t, g.Dirs()[0], files)
	return g
}

// wantResult compares results. The wanted message is a part of the actual one, or both are empty.
func wantResult(t *testing.T, name string, got, want Result) {
	t.Helper()
	sameEnd := got.Reason == want.Reason && got.ExitCode == want.ExitCode && got.Signal == want.Signal
	sameMessage := strings.Contains(got.Message, want.Message) && (got.Message == "") == (want.Message == "")
	sameLimits := got.MemoryReached == want.MemoryReached && got.ScratchFull == want.ScratchFull
	if !sameEnd || !sameMessage || !sameLimits {
		t.Errorf("%s:\n got %+v\nwant %+v", name, got, want)
	}
}

func exitReport(status int32) protocol.Report {
	return protocol.Report{Kind: protocol.ReportExited, Status: status}
}

var notFoundReport = protocol.Report{Kind: protocol.ReportExecFailed, Step: protocol.StageExec, Errno: int32(unix.ENOENT)}

func TestSandboxsCauseOfDeath(t *testing.T) {
	s := &Sandbox{initProcess: &initProcess{}, limits: Limits{MemoryBytes: 64 << 20, CPUTime: time.Second}}
	own, hosts := cgroup.Usage{OOMKills: 1}, cgroup.Usage{OOMKills: 1, HostOOM: true}
	gone := protocol.ErrInitGone
	for name, c := range map[string]struct {
		last protocol.Report
		err  error
		why  EndReason
		use  cgroup.Usage
		want Result
	}{
		"exit":                {last: exitReport(3 << 8), want: Result{Reason: EndExit, ExitCode: 3}},
		"signal":              {last: exitReport(15), want: Result{Reason: EndSignal, ExitCode: -1, Signal: "SIGTERM"}},
		"no program":          {last: notFoundReport, want: Result{Reason: EndStartFailed, ExitCode: -1, Message: "not found"}},
		"no program, stopped": {last: notFoundReport, why: EndCancelled, want: Result{Reason: EndCancelled, ExitCode: -1, Message: "not found"}},
		"vanished":            {err: gone, want: Result{Reason: EndLost, ExitCode: -1, Message: "vanished"}},
		"killed":              {err: gone, why: EndTimeout, want: Result{Reason: EndTimeout, ExitCode: -1, Signal: "SIGKILL"}},
		"exit in the grace":   {last: exitReport(0), why: EndShutdown, want: Result{Reason: EndShutdown}},
		"CPU time":            {err: gone, why: EndCPUTime, want: Result{Reason: EndCPUTime, ExitCode: -1, Signal: "SIGKILL", Message: "1s of CPU time"}},
		"its init at the limit": {err: gone, use: own,
			want: Result{Reason: EndOutOfMemory, ExitCode: -1, Signal: "SIGKILL", Message: "64 MiB", MemoryReached: true}},
		"a child at the limit, and failure": {last: exitReport(1 << 8), use: own,
			want: Result{Reason: EndOutOfMemory, ExitCode: 1, Message: "the kernel killed 1", MemoryReached: true}},
		"a child at the limit, and success": {last: exitReport(0), use: own,
			want: Result{Reason: EndExit, Message: "were killed at the limit", MemoryReached: true}},
		"a child at the limit, and a timeout": {err: gone, why: EndTimeout, use: own,
			want: Result{Reason: EndTimeout, ExitCode: -1, Signal: "SIGKILL", Message: "64 MiB", MemoryReached: true}},
		"the machine's memory, and failure": {last: exitReport(1 << 8), use: hosts, want: Result{Reason: EndLost, ExitCode: 1, Message: "not the task"}},
		"the machine's memory, and success": {last: exitReport(0), use: hosts, want: Result{Reason: EndExit, Message: "because the machine"}},
	} {
		wantResult(t, name, s.judge(c.last, c.err, c.why, c.use), c.want)
	}
}

func TestCommandsCauseOfDeath(t *testing.T) {
	const oneKill, twoKills, noPIDs = "oom_kill 1\n", "oom_kill 2\n", "max 1\n" // one kill preceded the command
	noFork := protocol.Report{Kind: protocol.ReportExecFailed, Step: protocol.StageFork, Errno: int32(unix.EAGAIN)}
	atLimit := Result{Reason: EndOutOfMemory, ExitCode: -1, Signal: "SIGKILL", Message: "together reached"}
	noProcess := Result{Reason: EndStartFailed, ExitCode: -1, Message: "limit of 7 processes"}
	lost := Result{Reason: EndLost, ExitCode: -1, Message: "before the command finished"}
	for name, c := range map[string]struct {
		memory, pids   string
		report         protocol.Report
		err            error
		late, terminal bool
		want           Result
	}{
		"killed after an earlier kill": {memory: oneKill, report: exitReport(9), want: Result{Reason: EndSignal, ExitCode: -1, Signal: "SIGKILL"}},
		"killed at the limit":          {memory: twoKills, report: exitReport(9), want: atLimit},
		"its shell's child was":        {memory: twoKills, report: exitReport(137 << 8), want: atLimit},
		"its supervisor was":           {memory: twoKills, err: protocol.ErrInitGone, want: atLimit},
		"a kill that it hid":           {memory: twoKills, report: exitReport(2 << 8), want: Result{Reason: EndExit, ExitCode: 2, Message: "killed 1 of"}},
		"timeout after a kill":         {memory: twoKills, report: exitReport(9), late: true, want: Result{Reason: EndTimeout, ExitCode: -1, Message: "timed out; while"}},
		"no process for it":            {pids: noPIDs, report: noFork, want: noProcess},
		"none for its supervisor":      {pids: noPIDs, err: unix.ECONNRESET, want: noProcess},
		"none for its terminal":        {pids: noPIDs, err: protocol.ErrInitGone, terminal: true, want: noProcess},
		"no process on the machine":    {report: noFork, want: Result{Reason: EndStartFailed, ExitCode: -1, Message: "create the command's process"}},
		"no program":                   {pids: noPIDs, report: notFoundReport, want: Result{Reason: EndStartFailed, ExitCode: -1, Message: "not found"}},
		"lost at the process limit":    {pids: noPIDs, err: protocol.ErrInitGone, want: lost},
		"lost":                         {err: unix.ECONNRESET, want: lost},
	} {
		group := groupOfFiles(t, map[string]string{"memory.events": c.memory, "pids.events": c.pids})
		p := &Process{sandbox: &Sandbox{initProcess: &initProcess{group: group}, limits: Limits{PIDs: 7}}, ctx: t.Context(), oomKills: 1, terminal: c.terminal}
		if c.late {
			ctx, cancel := context.WithTimeout(t.Context(), 0)
			defer cancel()
			p.ctx = ctx
		}
		wantResult(t, name, p.result(c.report, c.err), c.want)
	}
}

func TestFullScratchChangesOnlyAFailuresReason(t *testing.T) {
	needRoot(t)
	bounds := &Scratch{Bytes: 1 << 20, Inodes: 2}
	scratch, err := openScratch(bounds, User{})
	mustDo(t, err)
	defer scratch.Close()
	res := Result{Reason: EndExit, ExitCode: 1}
	res.blameScratch(bounds.exceededBy(scratch))
	wantResult(t, "with space", res, Result{Reason: EndExit, ExitCode: 1})
	mustDo(t, unix.Mkdirat(int(scratch.Fd()), "the last inode", 0o700))
	for _, c := range []struct{ before, want Result }{
		{Result{Reason: EndExit}, Result{Reason: EndExit, Message: "was full"}},
		{Result{Reason: EndExit, ExitCode: 1}, Result{Reason: EndDiskLimit, ExitCode: 1, Message: "failed with"}},
		{Result{Reason: EndSignal, Message: "first"}, Result{Reason: EndDiskLimit, Message: "first; it failed with"}},
		{Result{Reason: EndTimeout}, Result{Reason: EndTimeout, Message: "failed with"}},
	} {
		c.before.blameScratch(bounds.exceededBy(scratch))
		c.want.ScratchFull = true
		wantResult(t, "full", c.before, c.want)
	}
}

func TestEachLimitCountsAsReached(t *testing.T) {
	for name, c := range map[string]struct {
		files    map[string]string
		tmp, shm bool
		want     bool
	}{
		"none":      {files: map[string]string{"memory.events": "oom_kill 0\n", "pids.events": "max 0\n"}},
		"memory":    {files: map[string]string{"memory.events": "oom_kill 1\n"}, want: true},
		"processes": {files: map[string]string{"pids.events": "max 1\n", "pids.max": "9\n"}, want: true},
		"/tmp":      {tmp: true, want: true},
		"/dev/shm":  {shm: true, want: true},
	} {
		s := &Sandbox{initProcess: &initProcess{group: groupOfFiles(t, c.files)}, tmpFull: c.tmp, shmFull: c.shm}
		which := s.LimitsReached()
		if s.ReachedLimit() != c.want || which.TmpFull != c.tmp || which.ShmFull != c.shm || which.PIDsReached != (name == "processes") {
			t.Errorf("%s: reached: %t, %+v", name, s.ReachedLimit(), which)
		}
	}
}

func TestFirstReasonToStopCounts(t *testing.T) {
	s := idleSandbox(t, testRuntime(t, 0), Limits{})
	if s.Stopping() {
		t.Error("it is stopping before anybody asked")
	}
	s.Stop(EndShutdown, time.Hour)
	s.Stop(EndTimeout, time.Hour)
	s.Kill(EndCancelled)
	if res := s.Wait(); res.Reason != EndShutdown || !s.Stopping() {
		t.Errorf("stopping: %t, %+v", s.Stopping(), res)
	}
}

func TestOnlyASandboxWithTheHostsFilesMayBeStuck(t *testing.T) {
	for name, c := range map[string]struct {
		spec Spec
		want bool
	}{
		"plain":      {Spec{}, false},
		"self-test":  {Spec{Mounts: []Mount{{self: true}}}, false},
		"a grant":    {Spec{Mounts: []Mount{{}}}, true},
		"devices":    {Spec{Devices: &Devices{}}, true},
		"containers": {Spec{Containers: true}, true},
	} {
		if got := newSandbox(nil, c.spec).granted; got != c.want {
			t.Errorf("%s: its end is awaited with a timeout: %t", name, got)
		}
	}
}

func TestContainersNameTheLayersThatTheyLack(t *testing.T) {
	container := ableHost()
	container.ids = [][2]int{{0, 65536}}
	limited := ableHost()
	limited.caps &^= 1 << unix.CAP_SYS_RESOURCE
	for name, c := range map[string]struct {
		host hostFacts
		want []string
	}{
		"a machine":                {ableHost(), []string{"landlock", "mount_filter", "time_namespace"}},
		"a user namespace":         {container, []string{"landlock", "mount_filter", "oom_score", "time_namespace"}},
		"without CAP_SYS_RESOURCE": {limited, []string{"landlock", "mount_filter", "oom_score", "time_namespace"}},
	} {
		s := &Sandbox{containers: true, rt: &Runtime{machine: machine{host: c.host, weaker: []string{"landlock", "time_namespace"}}}}
		if got := s.missingLayers(); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestPeakOfMemory(t *testing.T) {
	const stat = "anon 8388608\nkernel 2097152\nfile 20971520\nfile_mapped 5242880\n" // it holds 10 MiB, and 20 of cache
	for name, c := range map[string]struct{ peak, kills, largest, want int64 }{
		"what it holds":            {peak: 25, want: 10},
		"a spike between samples":  {peak: 50, want: 30},
		"its largest process":      {peak: 50, largest: 45, want: 40},
		"never above the kernel's": {peak: 8, want: 8},
		"killed at the limit":      {peak: 50, kills: 1, want: 50},
		"a kernel without a peak":  {want: 10},
	} {
		g := &gauge{group: groupOfFiles(t, map[string]string{"memory.stat": stat})}
		u := g.usage(cgroup.Usage{MemoryPeakBytes: c.peak << 20, OOMKills: c.kills}, c.largest<<20)
		if u.MemoryPeakBytes != c.want<<20 || u.MemoryCacheBytes != 20<<20 {
			t.Errorf("%s: %+v, want a peak of %d MiB", name, u, c.want)
		}
	}
}

func TestWhatCountsAsThrashing(t *testing.T) {
	limit := int64(16 * os.Getpagesize())
	for name, c := range map[string]struct {
		before               Result
		events, stat         string
		heldPages, oldFaults int64
		want                 bool
	}{
		"reread its limit":       {before: Result{Reason: EndTimeout}, events: "max 1", stat: "pgmajfault 16", want: true},
		"reread less":            {before: Result{Reason: EndTimeout}, events: "max 1", stat: "pgmajfault 15", heldPages: 14},
		"nearly full":            {before: Result{Reason: EndTimeout}, events: "max 1", stat: "pgmajfault 1", heldPages: 15, want: true},
		"full, without rereads":  {before: Result{Reason: EndTimeout}, events: "max 1", heldPages: 16},
		"an earlier task's":      {before: Result{Reason: EndTimeout}, events: "max 1", stat: "pgmajfault 16", oldFaults: 10},
		"below its limit":        {before: Result{Reason: EndTimeout}, events: "max 0", stat: "pgmajfault 99"},
		"it ended by itself":     {before: Result{Reason: EndExit}, events: "max 1", stat: "pgmajfault 99"},
		"a kill is named before": {before: Result{Reason: EndTimeout, MemoryReached: true}, events: "max 1", stat: "pgmajfault 99"},
	} {
		group := groupOfFiles(t, map[string]string{"memory.events": c.events, "memory.stat": c.stat})
		g := &gauge{group: group, sampled: time.Unix(1, 0), held: c.heldPages * limit / 16, firstRefaults: c.oldFaults}
		g.explainThrashing(&c.before, limit)
		if named := c.before.Message != ""; named != c.want {
			t.Errorf("%s: %+v", name, c.before)
		}
	}
}
