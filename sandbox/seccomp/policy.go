package seccomp

import (
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// Task returns the policy for the command of a sandbox on this architecture.
// A sandbox has no capabilities and nothing of the host, so most of the calls
// that it refuses would fail without it: the filter keeps the kernel's code
// behind them out of reach.
func Task() (Policy, error) { return taskFor(runtime.GOARCH) }

func taskFor(arch string) (Policy, error) {
	table, err := parseTable(callsText)
	if err != nil {
		return Policy{}, err
	}
	for _, a := range architectures {
		if a.name == arch {
			return build(table, taskRules(), a)
		}
	}
	return Policy{}, fmt.Errorf("no table of system calls for %s", arch)
}

const (
	// low is the mask for arguments that the kernel takes as 32-bit numbers:
	// it ignores what is above.
	low = 1<<32 - 1

	// nsFlags are the CLONE_NEW* flags of clone; CLONE_NEWTIME is not among
	// them, as its bit is part of the exit signal there.
	nsFlags = unix.CLONE_NEWNS | unix.CLONE_NEWCGROUP | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC |
		unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNET

	suidBits = unix.S_ISUID | unix.S_ISGID
	// makesFile are the flags of open with which its mode counts: O_CREAT and
	// what O_TMPFILE has beside O_DIRECTORY. Both architectures have the same.
	makesFile = unix.O_CREAT | unix.O_TMPFILE&^unix.O_DIRECTORY

	tioclinux   = 0x541c
	typeMask    = 0xf        // of a socket's type: SOCK_NONBLOCK and SOCK_CLOEXEC are above
	sockPacket  = 10         // SOCK_PACKET
	prSchedCore = 62         // PR_SCHED_CORE
	mfdUnknown  = 0x03ffffe0 // the bits between MFD_EXEC and the huge page size
	shmHugeTLB  = 0o4000
	ioprioUser  = 3 // IOPRIO_WHO_USER
	initPID     = 1 // the sandbox's own PID 1, and its process group
)

// bridges are the requests at which the kernel loads the module of bridges or
// of VLANs for anybody who asks (net/socket.c).
var bridges = []uint64{0x8940, 0x8941, 0x89a0, 0x89a1, 0x8982, 0x8983}

// taskRules are the calls whose arguments decide, by name.
func taskRules() map[string]Rule {
	eperm := Errno(unix.EPERM)
	rules := map[string]Rule{
		"clone": {Checks: []Check{when(RetAllow, is(0, nsFlags, 0))}, Default: eperm},

		// Asking and setting the default are harmless; other execution domains
		// are seldom used code, and one switches off address randomisation.
		"personality": {Checks: []Check{
			when(RetAllow, is(0, low, 0)), when(RetAllow, is(0, low, low)),
		}, Default: eperm},

		// A cookie of its own makes a processor's other threads idle while the
		// task runs. The error is that of a kernel without core scheduling.
		"prctl": {Checks: []Check{when(Errno(unix.EINVAL), is(0, low, prSchedCore))}, Default: RetAllow},

		// A core limit of 1 is the one value at which the kernel runs no core
		// handler on the host. Pretend that the change worked.
		"setrlimit": {Checks: []Check{when(Errno(0), is(0, low, unix.RLIMIT_CORE))}, Default: RetAllow},
		"prlimit64": {Checks: []Check{
			when(eperm, is(0, low, initPID), not(2, ^uint64(0), 0)), // see sched_setscheduler
			when(Errno(0), is(1, low, unix.RLIMIT_CORE), not(2, ^uint64(0), 0)),
		}, Default: RetAllow},

		// The pool of huge pages is the machine's, and charged to no group: a task
		// would take it from the database that it was set up for. The errors are
		// those of a machine that has none.
		"mmap":   {Checks: []Check{when(RetAllow, is(3, unix.MAP_HUGETLB, 0))}, Default: Errno(unix.ENOMEM)},
		"shmget": {Checks: []Check{when(RetAllow, is(2, shmHugeTLB, 0))}, Default: Errno(unix.ENOMEM)},
		"memfd_create": {Checks: []Check{
			when(RetAllow, is(1, unix.MFD_HUGETLB, 0)),
			// Chromium probes for the call with every flag set, and aborts on an unexpected error.
			when(Errno(unix.EINVAL), not(1, mfdUnknown, 0)),
		}, Default: Errno(unix.ENODEV)},

		"setsockopt": setOptions(),
		"fcntl":      fileControl(),

		// PID 1 runs as the task's user, who could keep it from every processor, or have
		// the kernel kill it for the time that it takes to reap others: the node would
		// take that for a fault of its own. Programs do name others than themselves here,
		// their threads first of all.
		"sched_setscheduler": notInit(0), "sched_setparam": notInit(0), "sched_setattr": notInit(0),
		"setpriority": notInits(unix.PRIO_USER), "ioprio_set": notInits(ioprioUser),

		// Programs pin their threads to the first CPUs, where those of all tasks would meet.
		// Many give up after an error, so the call succeeds without effect.
		"sched_setaffinity": {Checks: notInit(0).Checks, Default: Errno(0)},

		// A list of access rights on a file in memory is charged to nobody, and may
		// have 64 KiB. Thirty entries fit into this. Where the size cannot be seen, the
		// call is one that the kernel does not have yet.
		"setxattr": small(3), "lsetxattr": small(3), "fsetxattr": small(3),

		"socket": sockets(),
		// Its two ends are made before the kernel asks whether the family can
		// have such pairs: what socket refuses must be refused here too.
		"socketpair": {Checks: []Check{when(RetAllow, is(0, low, unix.AF_UNIX))}, Default: Errno(unix.EAFNOSUPPORT)},

		"mknod": nodes(1), "mknodat": nodes(2),
		// A writable grant keeps its mode bits on the host, where a setuid file
		// of the folder's owner would be a way to become that owner.
		"chmod": modes(1), "fchmod": modes(1), "fchmodat": modes(2), "fchmodat2": modes(2),
		"creat": modes(1), "open": opens(1, 2), "openat": opens(2, 3),
	}
	// TIOCSTI and TIOCLINUX type into a terminal that somebody else reads;
	// TIOCSETD loads line disciplines.
	ioctl := Rule{Default: RetAllow}
	for _, request := range []uint64{unix.TIOCSTI, tioclinux, unix.TIOCSETD} {
		ioctl.Checks = append(ioctl.Checks, when(eperm, is(1, low, request)))
	}
	for _, request := range bridges { // the error is that of a kernel without them
		ioctl.Checks = append(ioctl.Checks, when(Errno(unix.ENOPKG), is(1, low, request)))
	}
	rules["ioctl"] = ioctl
	return rules
}

// sockets allows local sockets, TCP and UDP. The kernel's rarer families and
// protocols are where its bugs are, and asking for one makes it load the module.
//
// Not the list of interfaces either, which netlink gives: what a socket of its
// holds of the kernel's memory, up to some MiB each, is charged to nobody, and one
// task could have the machine run out of it. Supervise gives a way to bound that.
// ZeroMQ falls back after this error, and aborts after most others.
func sockets() Rule {
	badProtocol := Errno(unix.EPROTONOSUPPORT)
	r := Rule{Checks: []Check{
		when(RetAllow, is(0, low, unix.AF_UNIX)),
		when(Errno(unix.EOPNOTSUPP), is(0, low, unix.AF_NETLINK), is(2, low, unix.NETLINK_ROUTE)),
		when(badProtocol, is(0, low, unix.AF_NETLINK)),
		when(Errno(unix.EAFNOSUPPORT), not(0, low, unix.AF_INET), not(0, low, unix.AF_INET6)),
		// What the kernel says without the capability. SOCK_PACKET is another
		// way to ask for AF_PACKET, and SOCK_DCCP needs no protocol.
		when(Errno(unix.EPERM), is(1, typeMask, unix.SOCK_RAW)),
		when(Errno(unix.EPERM), is(1, typeMask, sockPacket)),
		when(Errno(unix.ESOCKTNOSUPPORT), not(1, typeMask, unix.SOCK_STREAM), not(1, typeMask, unix.SOCK_DGRAM)),
		// Together with the type: for a pair that it does not know the kernel has the
		// host's root run modprobe, whoever asks.
		when(RetAllow, is(2, low, unix.IPPROTO_IP)),
		when(RetAllow, is(1, typeMask, unix.SOCK_STREAM), is(2, low, unix.IPPROTO_TCP)),
		when(RetAllow, is(1, typeMask, unix.SOCK_DGRAM), is(2, low, unix.IPPROTO_UDP)),
	}, Default: badProtocol}
	return r
}

// fileControl refuses leases: whoever opens the file waits until the holder lets go
// of it, up to 45 seconds each time, and of a file in a read-only grant a task may be
// the owner. Notices of changes in folders are refused with them, as inotify gives
// those within bounds; and what is yet to come, like leases of folders. The error is
// that of a file system or a kernel without.
func fileControl() Rule {
	const special, block = 1024, 16 // F_LINUX_SPECIFIC_BASE, and how many are known above
	none := Errno(unix.EINVAL)
	return Rule{Checks: []Check{
		when(RetAllow, is(1, low&^(special-1), 0)),
		when(none, is(1, low, unix.F_SETLEASE)), when(none, is(1, low, unix.F_NOTIFY)),
		when(RetAllow, is(1, low&^(block-1), special)),
	}, Default: none}
}

// notInit refuses PID 1 as the process that an argument names.
func notInit(arg int) Rule {
	return Rule{Checks: []Check{when(Errno(unix.EPERM), is(arg, low, initPID))}, Default: RetAllow}
}

// notInits is notInit for calls that say first whom they mean: a process, a process
// group, or all processes of a user, of which PID 1 is one.
func notInits(user uint64) Rule {
	r := notInit(1)
	r.Checks = append(r.Checks, when(Errno(unix.EPERM), is(0, low, user)))
	return r
}

// longAttribute has the bits of a size of 256 bytes or more.
const longAttribute = ^uint64(0xff)

// small allows attributes of less than 256 bytes.
func small(size int) Rule {
	return Rule{Checks: []Check{when(RetAllow, is(size, longAttribute, 0))}, Default: Errno(unix.E2BIG)}
}

// modes refuses the setuid and setgid bits in the mode argument.
func modes(arg int) Rule {
	return Rule{Checks: []Check{when(RetAllow, is(arg, suidBits, 0))}, Default: Errno(unix.EPERM)}
}

// opens is modes for calls whose mode counts only when a file is made.
func opens(flags, mode int) Rule {
	return Rule{Checks: []Check{
		when(RetAllow, is(flags, makesFile, 0)), when(RetAllow, is(mode, suidBits, 0)),
	}, Default: Errno(unix.EPERM)}
}

// nodes allows FIFOs, sockets and plain files: devices are made with the same
// calls. A type of zero is a plain file.
func nodes(mode int) Rule {
	r := Rule{Default: Errno(unix.EPERM)}
	for _, kind := range []uint64{0, unix.S_IFREG, unix.S_IFIFO, unix.S_IFSOCK} {
		r.Checks = append(r.Checks, when(RetAllow, is(mode, unix.S_IFMT|suidBits, kind)))
	}
	return r
}

func when(ret uint32, all ...Cond) Check { return Check{All: all, Ret: ret} }

func is(arg int, mask, value uint64) Cond { return Cond{Arg: arg, Mask: mask, Value: value} }

func not(arg int, mask, value uint64) Cond {
	return Cond{Arg: arg, Mask: mask, Value: value, Not: true}
}
