package sandbox

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/netns"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/prover"
	"holdfast/sandbox/internal/traces"
)

// array runs tasks one after another, each in the sandbox of the one before if that could be parked.
type array struct {
	t       *testing.T
	r       *Runtime
	common  Spec
	parked  *Parked
	last    *Sandbox
	noticed []traces.Kind
}

// newArray overlooks charged memory unless a test is about it: the kernel frees some of it when it pleases.
func newArray(t *testing.T, off protocol.Control) *array {
	t.Helper()
	return newStrictArray(t, off|protocol.CtlLeftMemory)
}

func newStrictArray(t *testing.T, off protocol.Control) *array {
	t.Helper()
	needRoot(t)
	return &array{t: t, r: testRuntime(t, off), common: Spec{Owner: "ann", Reusable: true}}
}

func (a *array) withVolume() *array {
	v, err := NewMemoryVolume(prover.WorkDir, 64*mib)
	mustDo(a.t, err)
	a.t.Cleanup(func() { v.Close() })
	a.common.Volume = v
	return a
}

func (a *array) start(script string) (*Sandbox, *bytes.Buffer, *bytes.Buffer) {
	a.t.Helper()
	spec := a.common
	spec.Command, spec.Parked = shell(script).Command, a.parked
	s, out, errs := start(a.t, a.r, spec)
	a.last, a.parked = s, nil
	return s, out, errs
}

func (a *array) run(script string) outcome {
	a.t.Helper()
	s, out, errs := a.start(script)
	o := outcome{s.Wait(), out.String(), errs.String()}
	a.parked, a.noticed = s.park()
	return o
}

// runAgain is run for a task that must get the last one's sandbox.
func (a *array) runAgain(script string) outcome {
	a.t.Helper()
	noticed := a.noticed
	o := a.run(script)
	if !a.last.reused {
		a.t.Fatalf("%q got a new sandbox, after these traces: %v", script, noticed)
	}
	return o
}

// withAndWithout runs a test as it ships, and then with a check or a reset switched off.
func withAndWithout(t *testing.T, control protocol.Control, test func(t *testing.T, off protocol.Control) (nextNoticed bool)) {
	t.Run("guarded", func(t *testing.T) {
		if test(t, 0) {
			t.Error("the next task noticed the last one")
		}
	})
	t.Run("negative control", func(t *testing.T) {
		if !test(t, control) {
			t.Error("the next task noticed nothing")
		}
	})
}

func TestReuseGivesEachTaskItsOwnCommandAndStreams(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	a := newArray(t, 0).withVolume()
	a.run("true")
	for i := range 20 {
		a.common.Env, a.common.Stdin = []string{fmt.Sprintf("V%d=set", i)}, fmt.Append(nil, "in", i)
		mustDo(t, a.common.Volume.Root().WriteFile("input", []byte("input"), 0o600))
		if i%2 == 1 {
			mustDo(t, a.common.Volume.Root().MkdirAll("dir/below", 0o700))
		}
		o := a.runAgain(fmt.Sprintf("find /work ! -uid 1000; cat; env | grep ^V >/dev/stderr; cat /work/input; ls /proc/self/fd; exit %d", i))
		wantExit(t, o, i)
		if o.stdout != fmt.Sprintf("in%dinput0\n1\n2\n3\n", i) || o.stderr != fmt.Sprintf("V%d=set\n", i) {
			t.Fatalf("task %d: %s", i, o)
		}
	}
	if stats := a.r.Stats(); stats.Reused != 20 || stats.Cold != 1 {
		t.Errorf("%+v", stats)
	}
}

// guards P7
func TestReuseLeavesNoTrace(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	const file, attribute = protocol.CtlLeftFile, protocol.CtlLeftAttribute
	controls := map[string]protocol.Control{
		"a file in its volume": protocol.CtlResetFiles | file, "a directory in its volume": protocol.CtlResetFiles | file,
		"its volume's mode": protocol.CtlResetMode, "its volume's times": protocol.CtlResetTimes, "a pending signal": protocol.CtlResetSignals,
		"a file in /tmp": file, "a directory in /dev/shm": file,
		"an extended attribute": attribute | file, "a default ACL": attribute, "an inode flag": attribute,
		"shared memory": protocol.CtlLeftIPC, "a semaphore": protocol.CtlLeftIPC, "a message queue": protocol.CtlLeftIPC,
		"a connection in TIME_WAIT": protocol.CtlLeftSocket, "a daemon": protocol.CtlLeftProcess,
	}
	for _, trace := range prover.Traces {
		isFound := func(t *testing.T, off protocol.Control) bool {
			a := newArray(t, off).withVolume()
			first, err := a.r.runTraces(t.Context(), nil, a.common.Volume, func(other prover.Trace) bool { return other.Name == trace.Name })
			mustDo(t, err)
			if refused := trace.Name == "a POSIX message queue"; refused != (len(first.left) == 0) {
				if refused || readHostFacts().atLeast(6, 6) { // older ones have fewer attributes on tmpfs
					t.Fatalf("it left %q", first.left)
				}
				t.Skip("this kernel has no such thing")
			}
			if first.parked == nil {
				if trace.Name != prover.InFlight && !slices.Contains(first.noticed, trace.Kind) {
					t.Errorf("noticed %v", first.noticed)
				}
				a.withVolume()
			}
			next, err := a.r.runTraces(t.Context(), first.parked, a.common.Volume, func(prover.Trace) bool { return false })
			mustDo(t, err)
			return slices.Contains(next.found, trace.Name)
		}
		t.Run(trace.Name, func(t *testing.T) {
			if control := controls[trace.Name]; control != 0 {
				withAndWithout(t, control, isFound)
			} else if isFound(t, 0) { // the tests below have the controls
				t.Error("the next task found it")
			}
		})
	}
}

func TestReuseSelfTestFindsPlantedBugs(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	for want, off := range map[string]protocol.Control{
		"find a file in its volume":         protocol.CtlResetFiles | protocol.CtlLeftFile,
		"find its volume's mode":            protocol.CtlResetMode,
		"find a pending signal":             protocol.CtlResetSignals,
		"leave a file in /tmp unnoticed":    protocol.CtlLeftFile,
		"leave a default ACL unnoticed":     protocol.CtlLeftAttribute,
		"leave a semaphore unnoticed":       protocol.CtlLeftIPC,
		"leave a connection in TIME_WAIT u": protocol.CtlLeftSocket,
		"leave a daemon unnoticed":          protocol.CtlLeftProcess,
	} {
		t.Run(want, func(t *testing.T) {
			p := newProof("")
			mustDo(t, newArray(t, off).r.proveReuse(t.Context(), p))
			if escaped := p.With(Escaped); len(escaped) != 1 || !strings.Contains(escaped[0].Detail, want) {
				t.Errorf("%+v", p.Checks[len(p.Checks)-1])
			}
		})
	}
}

// The kernel soon collects a socket that is only in flight, so here the test holds one.
func TestReuseNoticesASocket(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	withAndWithout(t, protocol.CtlLeftSocket, func(t *testing.T, off protocol.Control) bool {
		a := newArray(t, off)
		s, _, _ := a.start("true")
		s.Wait()
		ns := s.findNetwork()
		defer ns.Close()
		var socket net.Listener
		mustDo(t, netns.Do(ns, func() (err error) {
			socket, err = net.Listen("unix", "@left")
			return err
		}))
		defer socket.Close()
		a.parked = s.Park()
		return strings.Contains(a.run("cat /proc/net/unix").stdout, "@left")
	})
}

func TestReuseReplacesAChangedPipe(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	for _, keepsPipe := range []bool{false, true} {
		a := newArray(t, 0)
		s, _, _ := a.start("chmod 444 /dev/stdout")
		s.Wait()
		readEnd, errRead := linux.DuplicateFile(s.outputs[0])
		writeEnd, errWrite := linux.DuplicateFile(s.inputs[0])
		mustDo(t, errRead, errWrite)
		a.parked = s.Park()
		if keepsPipe { // the negative control
			readEnd, s.outputs[0] = s.outputs[0], readEnd
			writeEnd, s.inputs[0] = s.inputs[0], writeEnd
		}
		linux.CloseFiles([]*os.File{readEnd, writeEnd})
		if o := a.runAgain("stat -Lc %a /dev/stdout"); (o.stdout == "444\n") != keepsPipe {
			t.Errorf("with the same pipe: %t: %s", keepsPipe, o)
		}
	}
}

func TestReuseResetsTimes(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	withAndWithout(t, protocol.CtlResetTimes, func(t *testing.T, off protocol.Control) bool {
		const places = "/tmp /dev/shm /dev/pts/ptmx"
		a := newArray(t, off)
		s, first, _ := a.start("touch " + places + "; stat -c %y " + places)
		s.Wait()
		ended := time.Now()
		eventually(t, "the clock of files has moved on", func() bool {
			var now unix.Timespec
			return unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &now) == nil && now.Nano() > ended.UnixNano()
		})
		a.parked = s.Park()
		next := a.runAgain("stat -c %y " + places)
		return slices.ContainsFunc(strings.SplitAfter(first.String(), "\n")[:3], func(time string) bool { return strings.Contains(next.stdout, time) })
	})
}

func TestReuseGivesANewBootID(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	withAndWithout(t, protocol.CtlResetBootID, func(t *testing.T, off protocol.Control) bool {
		a := newArray(t, off)
		return a.run("cat "+layout.BootIDPath).stdout == a.runAgain("cat "+layout.BootIDPath).stdout
	})
}

const takeMemory = "dd if=/dev/zero of=/dev/null bs=64M count=1"

func TestReuseResetsThePeakOfMemory(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	withAndWithout(t, protocol.CtlResetPeak, func(t *testing.T, off protocol.Control) bool {
		a := newArray(t, off)
		a.run("true")
		if o := a.runAgain(takeMemory); o.Usage.MemoryPeakBytes < 64*mib {
			t.Fatal(o)
		}
		return a.runAgain("true").Usage.MemoryPeakBytes > 32*mib
	})
}

func TestReuseNoticesThePageCache(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	withAndWithout(t, protocol.CtlLeftMemory, func(t *testing.T, off protocol.Control) bool {
		a := newStrictArray(t, off)
		file, err := os.Create(diskDir(t) + "/cold")
		mustDo(t, err)
		defer file.Close()
		_, err = file.Write(make([]byte, 16*mib))
		mustDo(t, err, file.Sync(), unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED))
		_, err = file.Seek(0, 0)
		mustDo(t, err)
		a.common.StdinFile = file
		a.run("cat >/dev/null")
		a.common.StdinFile = nil
		a.run("true")
		return a.last.used.MemoryPeakBytes > 16*mib
	})
}

func TestReuseFreesTheVolumeBeforeItLooksAtMemory(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	a := newStrictArray(t, 0).withVolume()
	eventually(t, "a sandbox is parked", func() bool {
		wantExit(t, a.run("head -c 16M /dev/zero >/work/output"), 0)
		return a.parked != nil
	})
	if o := a.runAgain("true"); o.Usage.MemoryPeakBytes > 8*mib {
		t.Error(o)
	}
}

const compute = "timeout 1 sh -c 'while :; do :; done'"

func TestReuseCountsCPUTimeForEachTask(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	withAndWithout(t, protocol.CtlResetCPUTime, func(t *testing.T, off protocol.Control) bool {
		a := newArray(t, off)
		a.common.Limits.CPUMillis = 100
		first, next := a.run(compute).Usage, a.runAgain("true").Usage
		if first.Throttled == 0 || next.CPU <= 0 {
			t.Fatalf("%+v, then %+v", first, next)
		}
		return next.CPU >= first.CPU || next.Throttled >= first.Throttled
	})
}

// A write to the quota clears the debt: see debt_test.go for why this looks at the file.
func TestReuseClearsTheDebtOfCPUTime(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	withAndWithout(t, protocol.CtlResetQuota, func(t *testing.T, off protocol.Control) bool {
		a := newArray(t, off)
		s, _, _ := a.start("true")
		s.Wait()
		rewritten := watchQuotas(t, 1, []int{linux.PIDOf(s.pidfd)})
		a.parked = s.Park()
		o := a.runAgain("cat /sys/fs/cgroup/cpu.max /sys/fs/cgroup/cpu/cpu.cfs_quota_us")
		if !strings.HasPrefix(o.stdout, strconv.Itoa(DefaultCPUMillis*100)) {
			t.Fatal(o)
		}
		return rewritten() == 0
	})
}

func TestReuseEndsAtALimit(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	for name, script := range map[string]string{"memory": takeMemory, "processes": "(true | true); wait"} {
		t.Run(name, func(t *testing.T) {
			withAndWithout(t, protocol.CtlLeftLimit, func(t *testing.T, off protocol.Control) bool {
				a := newArray(t, off)
				a.common.Limits = Limits{MemoryBytes: 32 * mib, PIDs: 2}
				a.run("true")
				if o := a.runAgain(script); o.MemoryKills == 0 && !o.PIDsReached {
					t.Fatalf("the limit does not hold in a sandbox that is used again: %s", o)
				}
				next := a.run("true")
				return next.MemoryKills > 0 || next.PIDsReached
			})
		})
	}
}

const readTotals = "cat /sys/fs/cgroup/cpu.stat || cat /sys/fs/cgroup/cpu/cpu.stat"

func TestReuseGivesNoResultWithTheTotalsOfOtherTasks(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	withAndWithout(t, protocol.CtlLeftReader, func(t *testing.T, off protocol.Control) bool {
		a := newArray(t, off)
		wantExit(t, a.run(readTotals), 0)
		wantExit(t, a.run("cat /sys/fs/cgroup/memory.max || cat /sys/fs/cgroup/memory/memory.limit_in_bytes"), 0)
		afterReader := a.last.reused
		for _, dir := range a.last.group.Dirs() {
			_, _ = os.ReadFile(dir + "/cpu.stat") // as a monitor on the host does
		}
		wantExit(t, a.runAgain("true"), 0)
		return a.runAgain(readTotals).Reason != EndMisled || afterReader || a.parked != nil
	})
	a := newArray(t, 0)
	a.run("true")
	if o := a.runAgain(readTotals + "; while :; do :; done"); o.Reason != EndMisled {
		t.Error(o)
	}
}

func TestReuseEndsWhenTheNodeReachesIn(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	withAndWithout(t, protocol.CtlLeftNodeCall, func(t *testing.T, off protocol.Control) bool {
		a := newArray(t, off|protocol.CtlLeftSocket)
		a.run("getent ahosts localhost") // getaddrinfo asks the node for a netlink socket
		if !a.last.broker.Called() {
			t.Skip("the task made no call to the node")
		}
		return a.parked != nil
	})
	for name, reach := range map[string]func(*Sandbox){
		"a file":       func(s *Sandbox) { _, _ = s.ReadFile(t.Context(), "/etc/hosts", 10) },
		"a connection": func(s *Sandbox) { _, _ = s.Dial(t.Context(), 1) },
		"a stop":       func(s *Sandbox) { s.Stop(EndCancelled, time.Minute) },
		"a kill":       func(s *Sandbox) { s.Kill(EndCancelled) },
		"a command": func(s *Sandbox) {
			p, err := s.Exec(t.Context(), Command{Command: []string{"/bin/true"}})
			mustDo(t, err)
			p.Wait(nil, nil)
		},
	} {
		a := newArray(t, 0)
		input, end, err := os.Pipe()
		mustDo(t, err)
		a.common.StdinFile = input
		s, _, _ := a.start("cat")
		reach(s)
		mustDo(t, end.Close(), input.Close())
		if s.Wait(); s.Park() != nil {
			t.Errorf("it is parked after %s", name)
		}
	}
}

func TestReuseIsOutOfTheLastAttemptsReach(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	a := newArray(t, 0)
	a.run("true")
	old := a.last
	input, end, err := os.Pipe()
	mustDo(t, err)
	a.common.StdinFile = input
	s, _, _ := a.start("cat")
	old.Kill(EndCancelled)
	old.Stop(EndCancelled, time.Millisecond)
	old.Discard()
	_, errExec := old.Exec(t.Context(), Command{Command: []string{"/bin/true"}})
	_, errRead := old.ReadFile(t.Context(), "/etc/hosts", 10)
	if !s.reused || !errors.Is(errExec, errEnded) || !errors.Is(errRead, errEnded) || old.Load() != (Load{}) {
		t.Errorf("reused: %t; %v; %v", s.reused, errExec, errRead)
	}
	mustDo(t, end.Close(), input.Close())
	wantExit(t, outcome{Result: s.Wait()}, 0)
}

func TestReuseNeedsTheSameSpec(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	for name, change := range map[string]func(*array){
		"owner":    func(a *array) { a.common.Owner = "bob" },
		"memory":   func(a *array) { a.common.Limits.MemoryBytes = 64 * mib },
		"network":  func(a *array) { a.common.Network = NetworkNone },
		"volume":   func(a *array) { a.withVolume() },
		"deadline": func(a *array) { a.common.Deadline = deadlineIn(a.r, true, time.Hour) },
	} {
		a := newArray(t, 0)
		a.run("true")
		change(a)
		if wantExit(t, a.run("true"), 0); a.last.reused {
			t.Errorf("it is used again with another %s", name)
		}
	}
}

func TestReuseIsOnlyForPlainSandboxes(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	for name, spec := range map[string]Spec{
		"mount": {Mounts: []Mount{{Source: "/usr", Target: "/mnt"}}}, "secret": {Secrets: []Secret{{Name: "a"}}}, "scratch": {Scratch: &Scratch{}},
		"devices": {Devices: &Devices{}}, "account": {Account: &HostAccount{}}, "member": {Member: &Member{}}, "overlay": {Overlay: &Overlay{}},
		"attachment": {Attachments: []Attachment{{}}}, "proxy": {Proxy: func(net.Listener) {}}, "gateway": {Gateway: func(*Gateway, error) {}},
		"limit of IO": {Limits: Limits{IOWeight: 1}}, "disk": {Volume: &Volume{onDisk: true}}, "layer": {VolumeLayers: []string{"/a"}}, "idle command": {Idle: true},
	} {
		spec.Owner, spec.Reusable = "ann", true
		if _, ok := spec.sharedPart(); ok {
			t.Errorf("a sandbox with a %s is reusable", name)
		}
	}
	a := newArray(t, 0)
	a.r.weaker = []string{protocol.AbilityLandlock}
	if a.run("true"); a.parked != nil {
		t.Error("a sandbox without an isolation layer is parked")
	}
}

func TestReuseOfADeadSandboxStartsANewOne(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	for name, kill := range map[string]func(*initProcess){
		"init":     func(c *initProcess) { _ = linux.SignalFD(c.pidfd, unix.SIGKILL, 0) },
		"command":  func(c *initProcess) { _ = linux.SignalFD(c.command, unix.SIGKILL, 0) },
		"launcher": func(c *initProcess) { _ = c.l.proc.Kill() },
	} {
		a := newArray(t, 0).withVolume()
		a.common.Deadline = deadlineIn(a.r, true, time.Hour)
		a.run("true")
		kill(a.parked.init)
		eventually(t, "it is dead", func() bool { return !a.parked.init.waits() })
		if wantExit(t, a.run("touch /work/file"), 0); a.last.reused {
			t.Errorf("it is used after the death of its %s", name)
		}
	}
}

func deadlineIn(r *Runtime, suspend bool, d time.Duration) *Deadline {
	deadline := r.NewDeadline(suspend)
	deadline.Set(linux.BootNanos() + int64(d))
	return deadline
}

// guards P3
func TestReuseEnforcesTheNextDeadlineFirst(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	withAndWithout(t, protocol.CtlResetFence, func(t *testing.T, off protocol.Control) bool {
		a := newArray(t, off)
		old := deadlineIn(a.r, true, time.Hour)
		a.common.Deadline = old
		a.run("true")
		a.common.Deadline = deadlineIn(a.r, true, -time.Second)
		freezer := a.last.group.Suspension()
		s, _, _ := a.start("true")
		if !s.reused {
			t.Fatal("it got a new sandbox")
		}
		ranOn := freezer.Thawed()
		old.Set(linux.BootNanos() + int64(2*time.Hour))
		mustDo(t, a.r.fences.renew())
		if freezer.Thawed() != ranOn {
			t.Error("the last attempt's deadline has thawed it")
		}
		a.common.Deadline.Set(linux.BootNanos() + int64(time.Hour))
		wantExit(t, outcome{Result: s.Wait()}, 0)
		return ranOn
	})
}

// guards P3
func TestReuseAfterTheLastDeadlineStartsANewSandbox(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	for _, suspend := range []bool{false, true} {
		a := newArray(t, 0)
		old := deadlineIn(a.r, suspend, time.Hour)
		a.common.Deadline = old
		a.run("true")
		old.Set(linux.BootNanos())
		mustDo(t, old.Confirm())
		a.common.Deadline = deadlineIn(a.r, suspend, time.Hour)
		if wantExit(t, a.run("true"), 0); a.last.reused {
			t.Errorf("suspend %t: it is used after its deadline", suspend)
		}
		wantExit(t, a.runAgain("true"), 0)
	}
}

func TestReuseClosesAFrozenSandboxWithoutItsLauncher(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	a := newArray(t, 0)
	a.common.Deadline = deadlineIn(a.r, true, time.Hour)
	a.run("true")
	suspend(t, a.last, a.common.Deadline)
	mustDo(t, a.last.l.proc.Kill(), a.r.Close())
}

// BenchmarkReuse reports the CPU time of this process, and that of the sandbox with its command.
func BenchmarkReuse(b *testing.B) {
	r := testRuntime(b, 0)
	spec := Spec{ID: "a", Owner: "ann", Reusable: true, Command: []string{"/bin/echo", "x"}, Deadline: deadlineIn(r, true, time.Hour)}
	var inSandbox time.Duration
	var before, after unix.Rusage
	mustDo(b, unix.Getrusage(unix.RUSAGE_SELF, &before))
	for b.Loop() {
		s, err := r.Start(b.Context(), spec, Streams{Stdout: new(bytes.Buffer)})
		mustDo(b, err)
		inSandbox += s.Wait().Usage.CPU
		spec.Parked = s.Park()
	}
	mustDo(b, unix.Getrusage(unix.RUSAGE_SELF, &after))
	inNode := after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano()
	b.ReportMetric(float64(inNode)/1e3/float64(b.N), "node-µs/op")
	b.ReportMetric(float64(inSandbox.Microseconds())/float64(b.N), "sandbox-µs/op")
	b.ReportMetric(float64(r.Stats().Cold), "new")
}
