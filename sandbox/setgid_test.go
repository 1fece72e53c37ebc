package sandbox

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/broker"
	"holdfast/sandbox/internal/linux"
)

func init() {
	probes["setgid"] = probeSetgid
	probes["setgid-race"] = probeSetgidRace
}

// rawChmod makes a call that takes a path, after the arguments that come before that.
func rawChmod(call uintptr, dir int, name string, mode, flags uintptr) error {
	path := append([]byte(name), 0)
	var e unix.Errno
	if call == unix.SYS_FCHMODAT || call == unix.SYS_FCHMODAT2 {
		_, _, e = unix.Syscall6(call, uintptr(dir), uintptr(unsafe.Pointer(&path[0])), mode, flags, 0, 0)
	} else {
		_, _, e = unix.Syscall(call, uintptr(unsafe.Pointer(&path[0])), mode, 0)
	}
	if e != 0 {
		return e
	}
	return nil
}

// setgidWays set the mode 2770 on an entry of the working directory /lab.
var setgidWays = map[string]func(name string) error{
	"chmod": func(name string) error {
		call := append(linux.LegacyChmodCalls, unix.SYS_FCHMODAT)[0]
		return rawChmod(uintptr(call), unix.AT_FDCWD, name, 0o2770, 0)
	},
	"absolute": func(name string) error { return rawChmod(unix.SYS_FCHMODAT, -1, "/../lab/"+name, 0o2770, 0) },
	"fchmod":   func(name string) error { return unix.Fchmod(leakOpen(name, unix.O_RDONLY), 0o2770) },
	"fchmodat": func(name string) error {
		return rawChmod(unix.SYS_FCHMODAT, leakOpen("/tmp", unix.O_PATH), "../lab/"+name, 0o2770, 0)
	},
	"fchmodat2": func(name string) error {
		return rawChmod(unix.SYS_FCHMODAT2, unix.AT_FDCWD, name, 0o2770, unix.AT_SYMLINK_NOFOLLOW)
	},
	"empty": func(name string) error {
		return rawChmod(unix.SYS_FCHMODAT2, leakOpen(name, unix.O_PATH), "", 0o2770, unix.AT_EMPTY_PATH)
	},
	"proc": func(name string) error {
		return unix.Chmod(fmt.Sprint("/proc/self/fd/", leakOpen(name, unix.O_PATH)), 0o2770)
	},
	"link": func(name string) error {
		_ = os.Symlink("/lab/"+name, "/tmp/"+name) // the call fails without it
		return unix.Chmod("/tmp/"+name, 0o2770)
	},
}

func leakOpen(name string, flags int) int {
	fd, _ := unix.Open(name, flags, 0) // -1 fails the next call
	return fd
}

// probeSetgid takes the host's path of a directory that the task does not have.
func probeSetgid(args []string) {
	for way, set := range setgidWays {
		_ = os.Mkdir(way+".dir", 0o700) // the test looks at the host's files
		_ = os.WriteFile(way+".file", nil, 0o700)
		fmt.Println(way, errno(set(way+".dir")), errno(set(way+".file")))
	}
	_ = os.Mkdir("closed", 0)
	_ = os.Mkdir("closed-parent", 0o700)
	_ = os.Mkdir("closed-parent/in", 0o700)
	_ = os.Chmod("closed-parent", 0)
	_ = os.Symlink(args[0], "outside")
	for _, name := range []string{"closed", "closed-parent/in", "missing", "", "/lab", "/read-only", "outside", "../.." + args[0], strings.Repeat("a/", 3000)} {
		fmt.Printf("%.16s: %s\n", name, errno(unix.Chmod(name, 0o2770)))
	}
	fmt.Println("setuid", errno(unix.Chmod("closed", 0o6770)))
	fmt.Println("not followed", errno(rawChmod(unix.SYS_FCHMODAT2, unix.AT_FDCWD, "/tmp/link.dir", 0o2777, unix.AT_SYMLINK_NOFOLLOW)))
	fmt.Println("flags", errno(rawChmod(unix.SYS_FCHMODAT2, unix.AT_FDCWD, "closed", 0o2777, 1)))
	fmt.Println("descriptor", errno(unix.Fchmod(999, 0o2777)), errno(unix.Fchmod(unix.AT_FDCWD, 0o2777)))
	fmt.Println("mkdir", errno(unix.Mkdir("made", 0o2750)))
	_, err := unix.Open("created", unix.O_CREAT, 0o2770)
	fmt.Println("create", errno(err))
}

// probeSetgidRace has a directory and a file trade their names, while it sets the bit by name.
func probeSetgidRace([]string) {
	_ = os.Mkdir("a", 0o700) // the results show a failure
	_ = os.WriteFile("b", nil, 0o700)
	go func() {
		for range 1_000_000 {
			_ = unix.Renameat2(unix.AT_FDCWD, "a", unix.AT_FDCWD, "b", unix.RENAME_EXCHANGE)
		}
	}()
	for range 500 {
		fmt.Println(errno(unix.Chmod("a", 0o2770)))
	}
}

func labSpec(dir string) Spec {
	return Spec{WorkDir: "/lab", Mounts: []Mount{{Source: dir, Target: "/lab", Writable: true, HostUser: labRunner}}}
}

func modeOf(t *testing.T, name ...string) fs.FileMode {
	t.Helper()
	info, err := os.Lstat(filepath.Join(name...))
	mustDo(t, err)
	return info.Mode() &^ fs.ModeDir
}

func runnersDir(t *testing.T) string {
	t.Helper()
	dir := diskDir(t)
	mustDo(t, os.Chown(dir, int(labRunner.UID), int(labRunner.GID)))
	return dir
}

func wantSetgidLines(t *testing.T, o outcome, want ...string) {
	t.Helper()
	for _, line := range want {
		if !lines(o.stdout)[line] {
			t.Errorf("no line %q: %s", line, o)
		}
	}
}

// guards P7
func TestHostAccountSetsSetgidOnDirectoriesOnly(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	lab, readOnly, outside := rootsDir(t, int(labRunner.GID), 0o775), runnersDir(t), runnersDir(t)
	spec := labSpec(lab)
	spec.Mounts = append(spec.Mounts, Mount{Source: readOnly, Target: "/read-only", HostUser: labRunner})
	o := probe(t, hostUserRuntime(t), spec, "setgid", outside)
	for way := range setgidWays {
		wantSetgidLines(t, o, way+" ok EPERM")
		if dir, file := modeOf(t, lab, way+".dir"), modeOf(t, lab, way+".file"); dir != fs.ModeSetgid|0o770 || file != 0o700 {
			t.Errorf("%s: the directory has %v, and the file %v", way, dir, file)
		}
	}
	wantSetgidLines(t, o, "closed: ok", "closed-parent/in: EACCES", "missing: ENOENT", ": ENOENT", "/lab: EPERM", "/read-only: EROFS",
		"outside: ENOENT", ("../.." + outside)[:16]+": ENOENT", "a/a/a/a/a/a/a/a/: ENAMETOOLONG",
		"setuid EPERM", "not followed EPERM", "flags EINVAL", "descriptor EBADF EBADF", "mkdir ok", "create EPERM")
	for _, dir := range []string{lab, readOnly, outside, lab + "/made"} { // Linux ignores the bit in mkdir
		if mode := modeOf(t, dir); mode&fs.ModeSetgid != 0 {
			t.Errorf("%s has %v", dir, mode)
		}
	}
}

// guards P7
func TestSetgidCannotBeRacedOntoAFile(t *testing.T) {
	lab := runnersDir(t)
	o := probe(t, hostUserRuntime(t), labSpec(lab), "setgid-race")
	wantSetgidLines(t, o, "ok", "EPERM")
	for _, name := range []string{"a", "b"} {
		info, err := os.Stat(filepath.Join(lab, name))
		mustDo(t, err)
		if hasBit := info.Mode()&fs.ModeSetgid != 0; hasBit != info.IsDir() {
			t.Errorf("%s has %v", name, info.Mode())
		}
	}
}

// guards P7
func TestSetgidNeedsAnAccountAndAListener(t *testing.T) {
	r := hostUserRuntime(t)
	wantRefused := func(spec Spec) {
		t.Helper()
		o := probe(t, r, spec, "setgid", "/nowhere")
		for way := range setgidWays {
			wantSetgidLines(t, o, way+" EPERM EPERM")
		}
	}
	anonymous := labSpec(runnersDir(t))
	anonymous.Mounts[0].HostUser = User{}
	wantRefused(anonymous)

	r = runtimeOf(t, Config{HostUsers: []User{labRunner}}, 0) // without a pool, which would read the flags
	usual := broker.ListenerFlags
	defer func() { broker.ListenerFlags = usual }()
	broker.ListenerFlags = func() int { return 0 }
	wantRefused(labSpec(runnersDir(t)))
}

// Linux drops the bit silently unless the caller is in the directory's group.
func TestSetgidUsesTheAccountsFurtherGroups(t *testing.T) {
	a, top := accountWithHome(t)
	project := ownedDir(t, top+"/project", 0, labGroup, fs.ModeSetgid|0o770)
	ownedDir(t, project+"/foreign", int(a.UID), 4300, 0o755)
	spec := shell(`cd /lab; mkdir own; chmod -R g+w own; chmod g+s foreign; touch file; chmod g+s file 2>/dev/null; stat -c %a own foreign file`)
	spec.Account = a
	spec.Mounts = []Mount{{Source: project, Target: "/lab", Writable: true}}
	wantOutput(t, runSpec(t, accountRuntime(t), spec), "2775\n755\n644\n")
}
