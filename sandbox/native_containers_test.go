package sandbox

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// withContainersOn holds the runtimes whose sandboxes may all use containers.
var withContainersOn sync.Map

// containerAccount owns the directories that the tests of grants make.
const containerAccount = 1234

func containerRuntime(t *testing.T) *Runtime {
	t.Helper()
	ids := []IDRange{{containerAccount, containerAccount}, {4000, 4200}}
	r := runtimeOf(t, Config{Devices: true, AccountUIDs: ids, AccountGIDs: ids}, 0)
	withContainersOn.Store(r, true)
	t.Cleanup(func() { withContainersOn.Delete(r) })
	return r
}

func hasContainers(r *Runtime) bool {
	_, ok := withContainersOn.Load(r)
	return ok
}

// asContainerJob gives a spec containers and, unless it has one, an account that can reach its grants.
func asContainerJob(t testing.TB, spec Spec) Spec {
	t.Helper()
	spec.Containers = true
	if spec.Account == nil {
		spec.Account = &HostAccount{Name: "task", UID: containerAccount, Groups: []Group{{"task", containerAccount}}}
		spec.User = &User{layout.TaskID, layout.TaskID}
	}
	spec.Mounts = slices.Clone(spec.Mounts)
	for i := range spec.Mounts {
		m := &spec.Mounts[i]
		if m.Source == prober(t) {
			own, err := copyOfProber()
			mustDo(t, err, os.Chmod(proberDir, 0o755))
			m.Source = own
		}
		for dir := filepath.Dir(m.Source); strings.HasPrefix(dir, filepath.Join(os.TempDir(), "Test")); dir = filepath.Dir(dir) {
			mustDo(t, os.Chmod(dir, 0o755))
		}
	}
	return spec
}

// givenUpForContainers has the tests of the isolation whose outcome differs with containers. For an
// attack, its lines replace those of attack.held that begin with the same word.
var givenUpForContainers = map[string][]string{
	"TestAttackNamespaceCalls":      answers("passed", "unshare", "setns"),
	"TestAttackNamespaceFlags":      answers("passed", "user", "mnt", "ipc"),
	"TestAttackNamespaces":          {"clone-user ok"},
	"TestAttackMountCalls":          append(answers("passed", "mount", "umount2", "pivot_root", "chroot"), answers("ENOSYS", "fsopen", "open_tree")...),
	"TestAttackMounts":              answers("ENOSYS", "fsopen", "open_tree"),
	"TestAttackReleaseAgent":        answers("ENOSYS", "fsopen-v1", "fsopen-v2"),
	"TestAttackDevices":             {"found 8"},
	"TestAttackOOMScore":            {"lower EACCES|ok"}, // see TestContainersKeepTheOOMScoreOrSaySo
	"TestAttackWritableKernelFiles": nil,
	"TestSystemCalls":               nil,
}

// heldIn returns the lines that an attack must print in a runtime's sandboxes.
func (a attack) heldIn(t *testing.T, r *Runtime) []string {
	if !hasContainers(r) {
		return a.held
	}
	held := slices.Clone(a.held)
	test, _, _ := strings.Cut(t.Name(), "/")
	for _, line := range givenUpForContainers[test] {
		what, _, _ := strings.Cut(line, " ")
		held[slices.IndexFunc(held, func(l string) bool { return strings.HasPrefix(l, what+" ") })] = line
	}
	return held
}

func TestContainersNeedAnAccount(t *testing.T) {
	spec := withDefaults(shell("true"))
	spec.Containers = true
	if err := spec.Validate(); err == nil || !strings.Contains(err.Error(), "needs a host account") {
		t.Errorf("got %v", err)
	}
}

// guards P7
func TestContainersKeepTheSandboxesMounts(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	r := containerRuntime(t)
	a, top := accountWithHome(t)
	a.Hidden = []string{ownedDir(t, a.Home+"/hidden", 4001, 4001, 0o700)}
	mustDo(t, os.WriteFile(a.Hidden[0]+"/token", []byte("secret"), 0o644))
	spec := Spec{Account: a, Command: []string{"unshare", "-Urmi", "sh", "-c", `mkdir /tmp/m /tmp/empty; touch /home/file
		while read -r try; do if eval "$try" 2>/dev/null; then echo "$try"; fi; done`}}
	const works = "mount -t tmpfs none /tmp/m\nmount --rbind /home /tmp/m\nmkdir /tmp/m/group && chmod g+s /tmp/m/group\n"
	spec.Stdin = []byte(works + `cat /tmp/m/hidden/token
		umount /home/hidden
		umount -l /tmp/m/hidden
		mount --bind /home /tmp/m
		mount -t overlay -o lowerdir=/home:/tmp/empty none /tmp/m
		mount -o remount,bind,rw /data
		touch /data/new
		umount /proc/cmdline
		mount -o remount,bind,rw /proc/sys
		mount -t proc none /tmp/m
		mount -t sysfs none /tmp/m
		mount -t cgroup2 none /tmp/m
		chmod u+s /home/file
		unshare --net true
		unshare --pid true
		unshare --cgroup true
		unshare --time true
`)
	spec.Mounts = []Mount{{Source: a.Home, Target: "/home", Writable: true}, {Source: ownedDir(t, top+"/data", 4001, 4001, 0o700), Target: "/data"}}
	o := runSpec(t, r, spec)
	wantOutput(t, o, works)
	if !slices.Contains(o.Weaker, protocol.AbilityLandlock) || !slices.Contains(o.Weaker, layerMountFilter) {
		t.Errorf("the result names %v as missing", o.Weaker)
	}

	withContainersOn.Delete(r)
	if o := runSpec(t, r, spec); !strings.Contains(o.stderr, "not permitted") || len(o.Weaker) > 0 {
		t.Errorf("the next sandbox, without containers: %s", o)
	}
}

func TestContainersHaveBoundedNamespaces(t *testing.T) {
	const nest = `echo $1; exec unshare -Ur sh -c "$0" "$0" $(($1 + 1))`
	o := runSpec(t, containerRuntime(t), Spec{Command: []string{"sh", "-c", nest, nest, "0"}, Limits: Limits{MemoryBytes: 20 * mib}})
	if !strings.HasSuffix(o.stdout, "\n10\n") || !strings.Contains(o.stderr, "No space left") {
		t.Error(o)
	}
}

func TestContainersKeepTheOOMScoreOrSaySo(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	r := containerRuntime(t)
	o := runSpec(t, r, shell("echo 899 >/proc/self/oom_score_adj"))
	if lowered := o.ExitCode == 0; lowered == r.CanPinOOMScore() || lowered != slices.Contains(o.Weaker, layerOOMScore) {
		t.Error(o)
	}
}

func init() { probes["fuse"] = probeFUSE }

// probeFUSE mounts a file system, waits for a lookup in it, and appends to /home/ticks meanwhile. It is
// the server itself, and replies once /home/reply exists. SIGKILL cannot end it before that.
func probeFUSE([]string) {
	must := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	device, err := unix.Open(fuseNode.Path, unix.O_RDWR, 0)
	must(err)
	must(unix.Mount("test", "/tmp", "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", device)))
	request := make([]byte, 1<<17)
	receive := func() {
		for _, err = unix.Read(device, request); err == unix.EINTR; {
			_, err = unix.Read(device, request)
		}
		must(err)
	}
	reply := func(status, body []byte) { // struct fuse_out_header has the length, the status and the request's ID
		_, err := unix.Write(device, slices.Concat([]byte{byte(16 + len(body)), 0, 0, 0}, status, request[8:16], body))
		must(err)
	}
	receive()
	version := [24]byte{0: 7, 4: 22} // struct fuse_init_out
	reply(make([]byte, 4), version[:])
	done := make(chan error)
	go func() { done <- unix.Access("/tmp/file", unix.F_OK) }()
	receive()
	ticks, err := os.Create("/home/ticks")
	must(err)
	for unix.Access("/home/reply", unix.F_OK) != nil {
		fmt.Fprint(ticks, ".")
		time.Sleep(time.Millisecond)
	}
	notFound := []byte{0xfe, 0xff, 0xff, 0xff}
	reply(notFound, nil)
	tell("lookup", <-done)
}

// ticking is a sandbox that keeps appending to a file.
type ticking struct {
	*Sandbox
	deadline       *Deadline
	file           string
	stdout, stderr fmt.Stringer
}

// startTicking starts a spec that appends to the file ticks in its account's home.
func startTicking(t *testing.T, r *Runtime, spec Spec) ticking {
	t.Helper()
	spec.Deadline = r.NewDeadline(true)
	spec.Deadline.Set(linux.BootNanos() + int64(time.Hour))
	s, stdout, stderr := start(t, r, spec)
	job := ticking{s, spec.Deadline, spec.Account.Home + "/ticks", stdout, stderr}
	job.thaw(t)
	return job
}

func (j ticking) outcome() outcome { return outcome{j.Wait(), j.stdout.String(), j.stderr.String()} }

// freeze goes by the file, because a cgroup does not report itself frozen while a thread waits for FUSE.
func (j ticking) freeze(t *testing.T) {
	t.Helper()
	j.deadline.Set(linux.BootNanos())
	eventually(t, "the freeze is written", func() bool { return !j.group.Suspension().Thawed() })
	before := len(linux.ReadText(j.file))
	time.Sleep(stillFor)
	if ticks := len(linux.ReadText(j.file)) - before; ticks > 1 { // one may have been under way
		t.Errorf("%d writes past the deadline", ticks)
	}
}

func (j ticking) thaw(t *testing.T) {
	t.Helper()
	before := len(linux.ReadText(j.file))
	j.deadline.Set(linux.BootNanos() + int64(time.Hour))
	eventually(t, "the sandbox runs", func() bool { return j.over() || len(linux.ReadText(j.file)) > before+1 })
	if j.over() {
		t.Fatal(j.outcome())
	}
}

func (j ticking) cancel(t *testing.T) {
	t.Helper()
	j.Stop(EndCancelled, 50*time.Millisecond)
	wantReason(t, j.outcome(), EndCancelled)
	<-j.gone
	eventually(t, "none of its processes is left", func() bool { return j.rt.stuck.Load() == 0 })
}

// guards P3
func TestFreezeAndCancelWhileWaitingForOwnFUSE(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	r := containerRuntime(t)
	_, err := os.Stat("/sys/fs/fuse")
	skipOutsideCI(t, "the kernel module fuse", err)
	startJob := func() ticking {
		a, _ := accountWithHome(t)
		return startTicking(t, r, Spec{
			Account: a, Command: []string{"unshare", "-Urm", "/probe"}, Env: []string{"HOLDFAST_PROBE=fuse", "GORACE=atexit_sleep_ms=0"},
			Mounts: []Mount{{Source: prober(t), Target: "/probe"}, {Source: a.Home, Target: "/home", Writable: true}},
		})
	}
	neighbour := startJob()
	startJob().cancel(t)
	frozen := startJob()
	frozen.freeze(t)
	frozen.cancel(t)

	neighbour.freeze(t)
	neighbour.thaw(t)
	mustDo(t, os.WriteFile(filepath.Dir(neighbour.file)+"/reply", nil, 0o644))
	wantOutput(t, neighbour.outcome(), "lookup ENOENT\n")
}

func TestContainersRefuseAWritableRoot(t *testing.T) {
	spec := Spec{Containers: true, Account: &HostAccount{}, Writable: true}
	wantComplaint(t, "a writable root", spec.validContainers(), "Containers")
}
