package holder

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// name is argv[0] of this program when it only keeps namespaces alive.
const name = "holdfast-namespace-holder"

// RunIfStarted does not return in a holder.
func RunIfStarted() {
	if len(os.Args) == 1 && os.Args[0] == name {
		hold()
		os.Exit(0)
	}
}

// hold waits until its standard input or descriptor 3 hangs up.
func hold() {
	signal.Ignore(unix.SIGCHLD) // as PID 1, it has the kernel reap orphans
	for {
		if n, _ := unix.Poll([]unix.PollFd{{Fd: 0}, {Fd: 3}}, -1); n > 0 {
			return
		}
	}
}

// Process is a process in new namespaces. It ends with this one at the latest.
type Process struct{ cmd *exec.Cmd }

// Start starts one that also ends when a socket hangs up, unless that is nil.
func Start(attr *syscall.SysProcAttr, socket *os.File) (Process, error) {
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{name}, Env: []string{"GOMAXPROCS=1"}, SysProcAttr: attr}
	if _, err := cmd.StdinPipe(); err != nil {
		return Process{}, err
	}
	cmd.ExtraFiles = []*os.File{cmd.Stdin.(*os.File)}
	if socket != nil {
		cmd.ExtraFiles[0] = socket
	}
	if err := cmd.Start(); err != nil {
		return Process{}, fmt.Errorf("create a namespace: %w", err)
	}
	return Process{cmd}, nil
}

// Namespace opens one of the holder's. Its ID stays its own until End.
func (h Process) Namespace(kind string) (int, error) {
	fd, err := unix.Open(fmt.Sprintf("/proc/%d/ns/%s", h.cmd.Process.Pid, kind), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	return fd, os.NewSyscallError("open a namespace", err)
}

func (h Process) mapIDs(file, ranges string) error {
	return os.WriteFile(fmt.Sprintf("/proc/%d/%s", h.cmd.Process.Pid, file), []byte(ranges), 0)
}

// End kills the holder and waits for it.
func (h Process) End() {
	_ = h.cmd.Process.Kill() // it may have exited
	_ = h.cmd.Wait()
}

// NewUserNamespace returns the descriptor of one with these ID maps.
func NewUserNamespace(uidMap, gidMap string) (fd int, err error) {
	// The caller's thread may have a mount over its root, and then cannot create one.
	err = linux.AwaitThread(func() error {
		// To write the mappings itself, Go would fork, which copies the node's page tables.
		h, err := Start(&syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER | unix.CLONE_VFORK | unix.CLONE_VM}, nil)
		if err != nil {
			return err
		}
		defer h.End()
		if err := cmp.Or(h.mapIDs("uid_map", uidMap), h.mapIDs("gid_map", gidMap)); err != nil {
			return err
		}
		fd, err = h.Namespace("user")
		return err
	})
	return fd, err
}
