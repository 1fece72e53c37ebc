package sandbox

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// holderName is argv[0] of this program when it only keeps namespaces alive.
const holderName = "holdfast-namespace-holder"

// runIfHolder does not return in a holder.
func runIfHolder() {
	if len(os.Args) == 1 && os.Args[0] == holderName {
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

// holder is a process in new namespaces. It ends with this one at the latest.
type holder struct{ cmd *exec.Cmd }

// startHolder starts one that also ends when a socket hangs up, unless that is nil.
func startHolder(attr *syscall.SysProcAttr, socket *os.File) (holder, error) {
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{holderName}, Env: []string{"GOMAXPROCS=1"}, SysProcAttr: attr}
	if _, err := cmd.StdinPipe(); err != nil {
		return holder{}, err
	}
	cmd.ExtraFiles = []*os.File{cmd.Stdin.(*os.File)}
	if socket != nil {
		cmd.ExtraFiles[0] = socket
	}
	if err := cmd.Start(); err != nil {
		return holder{}, fmt.Errorf("create a namespace: %w", err)
	}
	return holder{cmd}, nil
}

// namespace opens one of the holder's. Its ID stays its own until end.
func (h holder) namespace(kind string) (int, error) {
	fd, err := unix.Open(fmt.Sprintf("/proc/%d/ns/%s", h.cmd.Process.Pid, kind), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	return fd, os.NewSyscallError("open a namespace", err)
}

func (h holder) mapIDs(file, ranges string) error {
	return os.WriteFile(fmt.Sprintf("/proc/%d/%s", h.cmd.Process.Pid, file), []byte(ranges), 0)
}

func (h holder) end() {
	_ = h.cmd.Process.Kill() // it may have exited
	_ = h.cmd.Wait()
}

// newIDMapping returns a user namespace for an ID-mapped mount.
func newIDMapping(onDisk, shown User) (fd int, err error) {
	return newUserNamespace(idRange(onDisk.UID, shown.UID, 1), idRange(onDisk.GID, shown.GID, 1))
}

// idRange returns a line of a uid_map or gid_map.
func idRange(inside, outside uint32, count int) string {
	return fmt.Sprintf("%d %d %d\n", inside, outside, count)
}

func newUserNamespace(uidMap, gidMap string) (fd int, err error) {
	// The caller's thread may have a mount over its root, and then cannot create one.
	err = awaitThread(func() error {
		// To write the mappings itself, Go would fork, which copies the node's page tables.
		h, err := startHolder(&syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER | unix.CLONE_VFORK | unix.CLONE_VM}, nil)
		if err != nil {
			return err
		}
		defer h.end()
		if err := cmp.Or(h.mapIDs("uid_map", uidMap), h.mapIDs("gid_map", gidMap)); err != nil {
			return err
		}
		fd, err = h.namespace("user")
		return err
	})
	return fd, err
}

// keeper is PID 1 of the namespace of all guests. It ends when the launcher does, and so
// takes them along at the deadline of Extend, even while the node is stopped. They cannot
// share the launcher's own namespace, whose user namespace lacks their IDs.
type keeper struct {
	holder
	launcher *launcherClient
}

// joinKeeper gives a guest the namespace of the living keeper. It starts one if necessary.
func (g *GVisor) joinKeeper(guest *Guest) error {
	launcher, err := g.machine.launch()
	if err != nil {
		return err
	}
	g.keeping.Lock()
	defer g.keeping.Unlock()
	if g.keeper.launcher == launcher && g.keeper.admit(guest) == nil {
		return nil
	}
	g.endKeeper()
	socket, err := duplicateFile(launcher.conn)
	if err != nil {
		return errLauncherDied
	}
	defer socket.Close()
	h, err := startHolder(&syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID, Setsid: true}, socket)
	if err != nil {
		return err
	}
	g.keeper = keeper{h, launcher}
	return g.keeper.admit(guest)
}

// admit fails once the keeper has exited.
func (k keeper) admit(guest *Guest) error {
	fd, err := k.namespace("pid_for_children")
	if err != nil {
		return err
	}
	guest.keeper = k
	guest.jail.pids = os.NewFile(uintptr(fd), "pid namespace")
	return nil
}

// lives reports whether the keeper has not begun to exit, which comes before the end of its guests.
func (k keeper) lives() bool {
	fd, err := k.namespace("pid_for_children")
	if err == nil {
		unix.Close(fd)
	}
	return err == nil
}

// endKeeper requires keeping. It does not wait, because PID 1 is gone only after its last guest.
func (g *GVisor) endKeeper() {
	if g.keeper.launcher != nil {
		g.running.Go(g.keeper.end)
	}
	g.keeper = keeper{}
}
