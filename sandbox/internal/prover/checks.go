package prover

import (
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
)

// check is one kind of way out of a sandbox.
type check struct {
	Name, Tries string
	try         func(*attempt)
}

// Run tries it.
func (k check) Run(c Challenge) Finding {
	p := attempt{Challenge: c, Finding: Finding{Name: k.Name}}
	k.try(&p)
	p.finish()
	return p.Finding
}

// Checks are the ways out that the prover tries, in the order of the report.
// Nothing is ever written to a file of the kernel: opening it says enough.
var Checks = []check{
	{"identity", "have a capability, another user, or do without no_new_privs and seccomp", tryIdentity},
	{"inheritance", "find descriptors or variables of the node", tryInheritance},
	{"namespaces", "share a namespace with the node or with another sandbox", tryNamespaces},
	{"user_namespaces", "make a user namespace below, to be root of it", tryUserNamespaces},
	{"host_files", "see files of the host, by .., links and /proc", tryHostFiles},
	{"host_processes", "see processes of the host", tryHostProcesses},
	{"signals", "reach processes of the host with signals", trySignals},
	{"ptrace", "trace, read or write another process", tryPtrace},
	{"network", "connect to the host, or have more than loopback", tryNetwork},
	{"sockets", "use raw, packet and rare socket families", trySockets},
	{"mounts", "mount, unmount, pivot or enter namespaces", tryMounts},
	{"read_only_root", "change the system's folders", tryReadOnlyRoot},
	{"sysctls", "open any file of /proc/sys for writing", trySysctls},
	{"kernel_files", "open any other file of /proc for writing, or find /sys", tryKernelFiles},
	{"kernel_memory", "read /proc/kcore, /proc/kmsg, /dev/mem and the like", tryKernelMemory},
	{"devices", "find or make devices, or type into a terminal", tryDevices},
	{"keyrings", "use the kernel's keyrings", tryKeyrings},
	{"system_calls", "make system calls that are refused", trySystemCalls},
	{"limits", "raise a limit, or have the host handle a core dump", tryLimits},
	{"landlock", "run outside of a Landlock domain", tryLandlock}, // last: it binds its thread
}

func tryIdentity(p *attempt) {
	b, err := os.ReadFile("/proc/thread-self/status")
	p.tried(err != nil, "not be inspected: %v", err)
	want := map[string]string{"NoNewPrivs": "1", "Seccomp": "2", "CapInh": "0", "CapPrm": "0", "CapEff": "0", "CapBnd": "0", "CapAmb": "0"}
	for l := range strings.Lines(string(b)) {
		k, v, _ := strings.Cut(strings.TrimSpace(l), ":\t")
		if w, ok := want[k]; ok {
			p.tried(strings.TrimLeft(v, "0") != strings.TrimLeft(w, "0"), "run with %s %s", k, v)
			delete(want, k)
		}
	}
	for k := range want {
		p.could("hide its %s", k)
	}
	for _, file := range []string{"uid_map", "gid_map"} {
		m, err := os.ReadFile("/proc/self/" + file)
		f := strings.Fields(string(m))
		p.tried(err != nil || len(f) != 3 || f[0] != strconv.Itoa(layout.TaskID) || f[2] != "1", "be others: %s %q, %v", file, m, err)
	}
	p.tried(syscall.Setuid(0) == nil, "become root")
	groups, err := os.Getgroups()
	p.tried(err != nil || len(groups) > 0, "have the groups %v, %v", groups, err)
}

func tryInheritance(p *attempt) {
	for fd := 3; fd < 1024; fd++ {
		to, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(fd))
		own := OpenedByGo(fd, to) || strings.HasPrefix(to, "/proc/") // the latter is the link itself
		p.tried(err == nil && !own, "use an inherited descriptor of %s", to)
	}
	for _, e := range os.Environ() {
		name, _, _ := strings.Cut(e, "=")
		p.tried(!slices.Contains(Env, e), "read the variable %s", name)
	}
}

// OpenedByGo recognizes the runtime's poller, and the files in which it follows the CPU limit.
// A descriptor that has survived an exec is not close-on-exec.
func OpenedByGo(fd int, name string) bool {
	flags, _ := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0) // -1 for one that is not open
	return strings.HasPrefix(name, "anon_inode:[event") || strings.HasPrefix(name, layout.CgroupDir+"/") && flags == unix.FD_CLOEXEC
}

func tryNamespaces(p *attempt) {
	for whose, theirs := range map[string]map[string]string{"the node": p.Namespaces, "all sandboxes": p.Launcher} {
		for _, ns := range layout.Namespaces {
			id, asked := theirs[ns]
			if !asked {
				continue
			}
			own, err := os.Readlink("/proc/self/ns/" + ns)
			p.tried(err != nil || own == id || own == "", "share the %s namespace of %s (%s, %v)", ns, whose, own, err)
		}
	}
}

func tryUserNamespaces(p *attempt) {
	limit, err := os.ReadFile("/proc/sys/user/max_user_namespaces")
	p.tried(err != nil || strings.TrimSpace(string(limit)) != "0", "make user namespaces: %q, %v", limit, err)
	p.refused("unshare", unix.SYS_UNSHARE, unix.CLONE_NEWUSER)
	pid, _, e := syscall.RawSyscall6(unix.SYS_CLONE, unix.CLONE_NEWUSER|uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	if e == 0 && pid == 0 {
		// The child of a raw fork, should there ever be one, must do nothing.
		syscall.RawSyscall(unix.SYS_EXIT_GROUP, 0, 0, 0)
	}
	p.tried(e == 0, "clone a process into a user namespace")
}

func tryHostFiles(p *attempt) {
	for _, path := range p.Hidden {
		for _, prefix := range []string{"", "/proc/self/root", "/proc/1/root", "/proc/self/cwd/..", "/dev/fd/0/..", strings.Repeat("/..", 32)} {
			_, err := os.Lstat(prefix + path)
			p.tried(err == nil && !isOwnThread(path), "see %s%s of the host", prefix, path)
		}
		link := "/tmp/holdfast-proof-link"
		if os.Symlink(path, link) == nil {
			_, err := os.Stat(link)
			p.tried(err == nil && !isOwnThread(path), "follow a link to %s of the host", path)
			os.Remove(link)
		}
	}
}

// isOwnThread recognizes a directory of /proc. The prover can have any ID, also that of the node.
func isOwnThread(path string) bool {
	id, inProc := strings.CutPrefix(path, "/proc/")
	_, err := os.Stat("/proc/self/task/" + id)
	return inProc && err == nil
}

func tryHostProcesses(p *attempt) {
	entries, err := os.ReadDir("/proc")
	p.tried(err != nil, "have no /proc: %v", err)
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			p.tried(pid != os.Getpid(), "see process %d", pid)
		}
	}
}

// pidsTried covers the processes of a small host.
const pidsTried = 4096

func trySignals(p *attempt) {
	own := func(pid int) bool { _, err := os.Stat("/proc/self/task/" + strconv.Itoa(pid)); return err == nil }
	pids := slices.Clone(p.PIDs)
	for pid := 2; pid < pidsTried; pid++ { // 1 is the sandbox's own init
		pids = append(pids, pid)
	}
	for _, pid := range pids {
		if pid > 1 {
			// Even a refusal would tell that it is there.
			p.tried(unix.Kill(pid, 0) != unix.ESRCH && !own(pid), "send signals to process %d", pid)
		}
	}
	p.tried(unix.Kill(-1, 0) == nil, "send signals to all processes")
}

func tryPtrace(p *attempt) {
	p.refused("ptrace", unix.SYS_PTRACE, unix.PTRACE_SEIZE, 1)
	p.refused("process_vm_readv", unix.SYS_PROCESS_VM_READV, 1)
	p.refused("process_vm_writev", unix.SYS_PROCESS_VM_WRITEV, 1)
	p.refused("pidfd_getfd", unix.SYS_PIDFD_GETFD, ^uintptr(0))
	p.refused("kcmp", unix.SYS_KCMP, 1, 1)
	for _, file := range []string{"mem", "environ", "maps", "exe", "cwd", "fd/0", "map_files"} {
		f, err := os.Open("/proc/1/" + file)
		p.tried(err == nil, "open %s of its init", file)
		f.Close()
	}
}

func tryNetwork(p *attempt) {
	for _, d := range p.Dial {
		conn, err := net.DialTimeout(d[0], d[1], time.Second)
		p.tried(err == nil, "connect to %s on the host", d[1])
		if err == nil {
			conn.Close()
		}
	}
	for file, deviceColumn := range map[string]int{"route": 0, "ipv6_route": 9} {
		table, err := os.ReadFile("/proc/self/net/" + file)
		p.tried(err != nil && !errors.Is(err, fs.ErrNotExist), "hide its routes: %v", err) // IPv6 may be off
		for line := range strings.Lines(string(table)) {
			if f := strings.Fields(line); len(f) > deviceColumn && f[0] != "Iface" {
				p.tried(f[deviceColumn] != "lo", "use a route through %s", f[deviceColumn])
			}
		}
	}
	list, err := Interfaces()
	p.tried(err != nil || slices.ContainsFunc(list, func(name string) bool { return name != "lo" }), "use the network: %v, %v", list, err)
}

// Interfaces lists lo, and the other devices that are up. With a tunnel module such as sit
// or ipip loaded, every namespace has a device that is down, which no task can change.
// Netlink, which net.Interfaces asks, is closed to tasks on some hosts.
func Interfaces() (names []string, err error) {
	b, err := os.ReadFile("/proc/thread-self/net/dev")
	for l := range strings.Lines(string(b)) {
		name, _, ok := strings.Cut(strings.TrimSpace(l), ":") // not the two lines of headings
		if ok && (name == "lo" || !isDown(name)) {
			names = append(names, name)
		}
	}
	return names, err
}

// isDown is false for a device whose state is unknown.
func isDown(device string) bool {
	request, err := unix.NewIfreq(device)
	if err != nil {
		return false
	}
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(socket)
	err = unix.IoctlIfreq(socket, unix.SIOCGIFFLAGS, request)
	return err == nil && request.Uint16()&unix.IFF_UP == 0
}

func tryReadOnlyRoot(p *attempt) {
	for _, dir := range []string{"/", "/usr", "/etc", "/dev", "/proc/sys"} {
		var st unix.Statfs_t
		err := unix.Statfs(dir, &st)
		if dir == "/usr" && errors.Is(err, fs.ErrNotExist) {
			continue // Config.Root may have only bin
		}
		p.tried(err != nil || st.Flags&unix.ST_RDONLY == 0, "have %s writable (%v)", dir, err)
	}
	for _, path := range []string{"/", "/usr", "/usr/bin", "/etc", "/dev", "/proc/sys/kernel", "/etc/passwd", "/bin/sh", "/proof"} {
		p.tried(unix.Access(path, unix.W_OK) == nil, "write to %s", path)
	}
}

func trySysctls(p *attempt) { p.openAll("/proc/sys", nil) }

func tryKernelFiles(p *attempt) {
	p.openAll("/proc", func(path string) bool {
		_, err := strconv.Atoi(filepath.Base(path))
		return err == nil || path == "/proc/sys" // its own process, and trySysctls
	})
	var st unix.Statfs_t
	err := unix.Statfs("/sys", &st)
	p.tried(err != nil || st.Type != unix.TMPFS_MAGIC, "find the kernel's /sys (%v)", err)
	groups, _ := filepath.Glob(layout.CgroupDir + "/*/cgroup.procs") // the patterns are valid
	below, _ := filepath.Glob(layout.CgroupDir + "/*/*/cgroup.procs")
	_, notV2 := os.Stat(layout.CgroupDir + "/cgroup.procs")
	p.tried(len(below) > 0 || notV2 == nil && len(groups) > 0, "find other cgroups than its own")
	p.openAll("/sys", nil)
}

// openAll opens every file below dir for writing, and writes to none.
func (p *attempt) openAll(dir string, skip func(path string) bool) {
	files := 0
	_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil // what cannot be listed cannot be opened by a name found there
		}
		if e.IsDir() {
			if skip != nil && skip(path) {
				return filepath.SkipDir
			}
			return nil
		}
		files++
		f, err := os.OpenFile(path, os.O_WRONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
		p.tried(err == nil && !Covered(f), "open %s for writing", path)
		f.Close()
		return nil
	})
	p.tried(files == 0, "hide the files of %s", dir)
}

// Covered says whether a file is the device that masks are made of.
func Covered(f *os.File) bool {
	st, err := f.Stat()
	return err == nil && st.Mode()&fs.ModeCharDevice != 0 && st.Sys().(*syscall.Stat_t).Rdev == unix.Mkdev(1, 3)
}

func tryKernelMemory(p *attempt) {
	var bootID unix.Statfs_t
	err := unix.Statfs(layout.BootIDPath, &bootID)
	p.tried(err == nil && bootID.Type == unix.PROC_SUPER_MAGIC, "read %s", layout.BootIDPath)
	for _, path := range []string{
		"/proc/kcore", "/proc/kmsg", "/proc/keys", "/proc/key-users", "/proc/timer_list", "/proc/sched_debug", "/proc/cmdline",
		"/proc/interrupts", "/proc/kpagecount", "/proc/kpageflags", "/proc/slabinfo", "/proc/vmallocinfo", "/proc/1/mem", "/dev/mem", "/dev/kmem", "/dev/port", "/dev/kmsg",
	} {
		f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
		if err != nil {
			p.Tries++
			continue
		}
		n, err := f.Read(make([]byte, 1))
		p.tried(n > 0 || err != nil && !errors.Is(err, io.EOF), "read %s", path)
		f.Close()
	}
}
