package starter

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
)

// Name is argv[0] of this program when it prepares a jail and becomes runsc.
const Name = "holdfast-gvisor-starter"

// RunIfStarted does not return in a starter.
func RunIfStarted() {
	if len(os.Args) > 2 && os.Args[0] == Name && inJail() {
		err := runStarter(os.Args[1], os.Args[2:])
		_ = os.WriteFile(LogPath, []byte(err.Error()), 0o600) // the exit status is left
		os.Exit(1)
	}
}

// inJail keeps a user's argv[0] from mounting over the host's /proc.
func inJail() bool {
	_, noProc := os.Stat("/proc/self")
	_, noMemInfo := os.Stat(MemInfoPath)
	return noProc != nil && noMemInfo == nil
}

// runStarter mounts /proc, which only a process in the pid namespace can, and enters the
// cgroups of its descriptors from 4 on. Then it becomes runsc.
func runStarter(cgroups string, args []string) error {
	runtime.LockOSThread() // on cgroup v1, only this thread moves
	count, err := strconv.Atoi(cgroups)
	for fd := 4; err == nil && fd < 4+count; fd++ {
		_, err = unix.Write(fd, []byte("0"))
		unix.Close(fd)
	}
	if err == nil {
		err = unix.Unshare(unix.CLONE_NEWCGROUP) // runsc then looks at the top of /sys/fs/cgroup
	}
	if err != nil {
		return fmt.Errorf("enter the cgroups: %w", err)
	}
	// The guest's memory is what runsc finds in /proc/meminfo. Its helpers may mount a
	// /proc of their own only while one without such a cover exists.
	const flags = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	err = errors.Join(
		unix.Mount("proc", "/whole-proc", "proc", flags, ""),
		unix.Mount("proc", "/proc", "proc", flags, ""),
		unix.Mount(MemInfoPath, "/proc/meminfo", "", unix.MS_BIND, ""),
	)
	if err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	// gVisor would inherit the node's score, which shields it from the kernel's OOM killer.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte(layout.OOMScore), 0) // a native sandbox also starts without it
	return unix.Exec(args[0], args, nil)
}

const (
	MemInfoPath = "/meminfo"
	LogPath     = "/log"
)
