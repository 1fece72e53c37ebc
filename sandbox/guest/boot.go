package guest

import (
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/sysfiles"
)

// skipPIDs uses up process IDs. Each clone takes one, and then fails because it cannot
// store its pidfd at address 0. The new thread never runs.
func skipPIDs(count int) {
	const thread = unix.CLONE_VM | unix.CLONE_FS | unix.CLONE_FILES | unix.CLONE_SIGHAND | unix.CLONE_THREAD
	for range count {
		_, _, _ = unix.Syscall6(unix.SYS_CLONE, thread|unix.CLONE_PIDFD, 0, 0, 0, 0, 0)
	}
}

// showLoopback adds /sys/class/net. Nothing can be created in gVisor's sysfs, so a copy covers /sys/class.
func showLoopback() error {
	const dir, flags = "/sys/class", unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	covered, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer covered.Close()
	entries, err := fs.ReadDir(covered.FS(), ".")
	if err != nil {
		return err
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", flags, "mode=755"); err != nil {
		return os.NewSyscallError("mount", err)
	}
	for _, entry := range entries {
		class, err := fs.Sub(covered.FS(), entry.Name())
		if err == nil {
			err = os.CopyFS(dir+"/"+entry.Name(), class)
		}
		if err != nil {
			return err
		}
	}
	if err := os.MkdirAll(sysfiles.LoopbackDir, 0o755); err != nil {
		return err
	}
	for name, text := range sysfiles.Loopback() {
		if err := os.WriteFile(sysfiles.LoopbackDir+"/"+name, []byte(text), 0o444); err != nil {
			return err
		}
	}
	return os.NewSyscallError("mount", unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|flags, ""))
}
