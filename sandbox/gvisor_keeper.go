package sandbox

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/holder"
	"holdfast/sandbox/internal/linux"
)

// newIDMapping returns a user namespace for an ID-mapped mount.
func newIDMapping(onDisk, shown User) (fd int, err error) {
	return holder.NewUserNamespace(linux.IdRange(onDisk.UID, shown.UID, 1), linux.IdRange(onDisk.GID, shown.GID, 1))
}

// keeper is PID 1 of the namespace of all guests. It ends when the launcher does, and so
// takes them along at the deadline of Extend, even while the node is stopped. They cannot
// share the launcher's own namespace, whose user namespace lacks their IDs.
type keeper struct {
	holder.Process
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
	socket, err := linux.DuplicateFile(launcher.conn)
	if err != nil {
		return errLauncherDied
	}
	defer socket.Close()
	h, err := holder.Start(&syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID, Setsid: true}, socket)
	if err != nil {
		return err
	}
	g.keeper = keeper{h, launcher}
	return g.keeper.admit(guest)
}

// admit fails once the keeper has exited.
func (k keeper) admit(guest *Guest) error {
	fd, err := k.Namespace("pid_for_children")
	if err != nil {
		return err
	}
	guest.keeper = k
	guest.jail.pids = os.NewFile(uintptr(fd), "pid namespace")
	return nil
}

// lives reports whether the keeper has not begun to exit, which comes before the end of its guests.
func (k keeper) lives() bool {
	fd, err := k.Namespace("pid_for_children")
	if err == nil {
		unix.Close(fd)
	}
	return err == nil
}

// endKeeper requires keeping. It does not wait, because PID 1 is gone only after its last guest.
func (g *GVisor) endKeeper() {
	if g.keeper.launcher != nil {
		g.running.Go(g.keeper.End)
	}
	g.keeper = keeper{}
}
