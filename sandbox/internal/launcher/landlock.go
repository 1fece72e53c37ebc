package launcher

import (
	"encoding/binary"
	"slices"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// Landlock is the second layer behind the read-only mounts: even on a mount that
// is writable by mistake, the command may change files only below /tmp,
// /dev/shm and its writable grants, and none of proc. It handles no reading and no execution
// (mounts decide what is there), and the network in one class alone: its rules
// would deny the loopback of the sandbox's own network namespace.

const (
	changeFile = unix.LANDLOCK_ACCESS_FS_WRITE_FILE
	changeTree = changeFile |
		unix.LANDLOCK_ACCESS_FS_REMOVE_DIR | unix.LANDLOCK_ACCESS_FS_REMOVE_FILE |
		unix.LANDLOCK_ACCESS_FS_MAKE_CHAR | unix.LANDLOCK_ACCESS_FS_MAKE_DIR | unix.LANDLOCK_ACCESS_FS_MAKE_REG |
		unix.LANDLOCK_ACCESS_FS_MAKE_SOCK | unix.LANDLOCK_ACCESS_FS_MAKE_FIFO | unix.LANDLOCK_ACCESS_FS_MAKE_BLOCK |
		unix.LANDLOCK_ACCESS_FS_MAKE_SYM
	// The folder of a rule is put at a number of our own, which must be in the
	// rule before there is a descriptor: the last that fits into the table of
	// descriptors as it is at first, where few are in use, else one above all that
	// a script can hold (64 grants, a few cgroups) and below the usual limit of 1024.
	fewRuleFD  = 63
	manyRuleFD = 900
	// scriptFDs is more than a script opens by itself.
	scriptFDs = 24
)

// ruleFD is where a script that was given these descriptors puts its folders.
// New ones get the lowest free number, so that those given tell how many are in use.
func ruleFD(given []int) int {
	if slices.Max(given)+scriptFDs < fewRuleFD {
		return fewRuleFD
	}
	return manyRuleFD
}

// landlockRights returns the rights of this ABI that concern files and trees.
func landlockRights(abi int) (file, tree uint64) {
	file, tree = changeFile, changeTree
	if abi >= 2 {
		tree |= unix.LANDLOCK_ACCESS_FS_REFER
	}
	if abi >= 3 {
		file |= unix.LANDLOCK_ACCESS_FS_TRUNCATE
	}
	if abi >= 5 {
		file |= unix.LANDLOCK_ACCESS_FS_IOCTL_DEV
	}
	return file, tree | file
}

// deniedNetwork is what Landlock denies. Its rules do not tell a host from the
// loopback of the sandbox's own namespace, so they suit only a sandbox without a network.
func deniedNetwork(noNetwork bool, abi int) uint64 {
	if !noNetwork || abi < linux.LandlockNet {
		return 0
	}
	return unix.LANDLOCK_ACCESS_NET_BIND_TCP | unix.LANDLOCK_ACCESS_NET_CONNECT_TCP
}

// landlock comes when the root stands, and after no_new_privs.
func (s *script) landlock(abi int, req *protocol.SandboxRequest) {
	if abi == 0 || req.Containers() { // its rules forbid all mounting
		return
	}
	s.group = protocol.CtlLandlock
	defer func() { s.group = 0 }()
	file, tree := landlockRights(abi)
	attr := binary.NativeEndian.AppendUint64(nil, tree)
	attr = binary.NativeEndian.AppendUint64(attr, deniedNetwork(req.NoNetwork, abi))
	scoped := uint64(0)
	if abi >= 6 {
		scoped = unix.LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET | unix.LANDLOCK_SCOPE_SIGNAL
	}
	attr = binary.NativeEndian.AppendUint64(attr, scoped)
	s.do("make the Landlock rules", unix.SYS_LANDLOCK_CREATE_RULESET, s.Bytes(attr), len(attr), 0).Into(rRuleset)
	if !slices.ContainsFunc(req.Mounts, func(m protocol.MountTarget) bool { return m.OwnTmp }) { // a writable root need not have one
		s.landlockAllow("/tmp", tree)
	}
	s.landlockAllow("/dev/shm", tree)
	s.landlockAllow("/dev", file)
	// Not /proc: what a process may write about itself there it can do without, and
	// oom_score_adj it must not, or it lives on while the machine's own processes are
	// killed for memory. Paths like /dev/stdout only lead through it.
	if req.WritableProc { // the node pins oom_score_adj instead, or reports that it cannot
		s.landlockAllow("/proc", file)
	}
	for _, m := range req.Mounts {
		rights := file
		if m.Dir {
			rights = tree
		}
		switch {
		case !m.Writable:
		case m.Root: // that includes /proc, hence readOnlyProc
			s.landlockAllow("/", tree)
		case m.Nested:
			s.openMountPoint(m.Target)
			s.landlockAllowOpened(m.Target, rights)
		default:
			s.landlockAllow(m.Target, rights)
		}
	}
	s.do("enforce the Landlock rules", unix.SYS_LANDLOCK_RESTRICT_SELF, rRuleset, 0)
}

func (s *script) landlockAllow(path string, rights uint64) {
	s.do("open "+path, unix.SYS_OPENAT, unix.AT_FDCWD, path, unix.O_PATH|unix.O_CLOEXEC, 0).Into(rFile)
	s.landlockAllowOpened(path, rights)
}

// landlockAllowOpened adds a rule for the path that is open in rFile.
func (s *script) landlockAllowOpened(path string, rights uint64) {
	rule := binary.NativeEndian.AppendUint64(nil, rights)
	rule = binary.NativeEndian.AppendUint32(rule, uint32(s.ruleFD))
	s.do("place "+path, unix.SYS_DUP3, rFile, s.ruleFD, unix.O_CLOEXEC)
	s.do("allow changes in "+path, unix.SYS_LANDLOCK_ADD_RULE, rRuleset, unix.LANDLOCK_RULE_PATH_BENEATH, s.Bytes(rule), 0)
}
