package launcher

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/protocol"
)

func (s *script) rlimits(limits []layout.Rlimit, req *protocol.SandboxRequest) {
	s.group = protocol.CtlLimits
	for _, r := range limits {
		if r.Resource == unix.RLIMIT_NOFILE && req.OpenFiles > 0 {
			r.Soft, r.Hard = uint64(req.OpenFiles), uint64(req.OpenFiles)
		}
		if r.Resource == unix.RLIMIT_MEMLOCK && req.LockedBytes > 0 {
			r.Soft, r.Hard = req.LockedBytes, req.LockedBytes
		}
		value := binary.NativeEndian.AppendUint64(binary.NativeEndian.AppendUint64(nil, r.Soft), r.Hard)
		s.do(fmt.Sprintf("set resource limit %d", r.Resource), unix.SYS_PRLIMIT64, 0, r.Resource, s.Bytes(value), 0)
	}
	s.group = 0
}

// limitWatches sets the bounds of the launcher's namespace, where each attempt is one user.
func limitWatches() error {
	for name, n := range map[string]int{"instances": layout.Inotify().Instances, "watches": layout.Inotify().MaxWatches} {
		err := os.WriteFile("/proc/sys/user/max_inotify_"+name, fmt.Append(nil, n), 0)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel without
			return fmt.Errorf("limit what a task can watch: %w", err)
		}
	}
	return nil
}

// watches sets the bound of the attempt's own user namespace, while the init has capabilities there.
func (s *script) watches(asked int64) {
	text := strconv.FormatInt(cmp.Or(asked, int64(layout.Inotify().Watches)), 10)
	s.group = protocol.CtlUser | protocol.CtlLimits
	s.do("open max_inotify_watches", unix.SYS_OPENAT, rUserSysctl, "max_inotify_watches", unix.O_WRONLY|unix.O_CLOEXEC, 0).Maybe().Into(rFile)
	s.do("limit the watches", unix.SYS_WRITE, rFile, text, len(text)).Maybe()
	s.group = 0
}

// limitNamespaces sets the bounds of the sandbox's user namespace, which hold for all below it.
func (s *script) limitNamespaces(most int) {
	limit := func(kind string, n int) {
		file, text := "max_"+kind+"_namespaces", strconv.Itoa(n)
		s.do("open "+file, unix.SYS_OPENAT, rUserSysctl, file, unix.O_WRONLY|unix.O_CLOEXEC, 0).Into(rFile)
		s.do("write "+file, unix.SYS_WRITE, rFile, text, len(text))
		s.do("close "+file, unix.SYS_CLOSE, rFile)
	}
	for _, kind := range []string{"user", "mnt", "ipc"} {
		limit(kind, most)
	}
	for _, kind := range []string{"net", "pid", "cgroup", "uts"} { // seccomp refuses them too
		limit(kind, 0)
	}
}

// omitMemoryFromCores excludes all mappings from the core dumps of this process and its
// descendants. The kernel ignores RLIMIT_CORE when core_pattern names a socket.
func omitMemoryFromCores() error {
	err := os.WriteFile("/proc/self/coredump_filter", []byte("0"), 0)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // absent in a kernel without core dumps
		return fmt.Errorf("exclude task memory from core dumps: %w", err)
	}
	return nil
}
