package launcher

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/protocol"
)

// The kernel takes a time namespace's offsets for the first thread of a process
// alone, and Go's main function may have left it when it could ask for it.
func init() {
	if len(os.Args) == 1 && os.Args[0] == protocol.LauncherName {
		runtime.LockOSThread()
	}
}

// RunIfStarted does not return in the launcher.
func RunIfStarted() {
	if len(os.Args) != 1 || os.Args[0] != protocol.LauncherName || os.Getpid() != 1 {
		return
	}
	kind, err := unix.GetsockoptInt(protocol.LauncherSock, unix.SOL_SOCKET, unix.SO_TYPE)
	if err != nil || kind != unix.SOCK_SEQPACKET {
		return
	}
	// Inits ask to die with the thread that forked them: it must be this one,
	// for ever.
	runtime.LockOSThread()
	if err := launch(); err != nil {
		fmt.Fprintln(os.Stderr, protocol.LauncherName+":", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// defaultTimerSlack is Linux's own, in nanoseconds.
const defaultTimerSlack = 50_000

// launch is the launcher's life: build the base, then serve until the node
// closes its end of the socket, by its death at the latest.
func launch() error {
	unix.CloseOnExec(protocol.LauncherSock)
	// Tasks run as other users and must be able to read the root built here,
	// whatever the node's umask. They inherit this one.
	unix.Umask(0o022)
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("make the launcher undumpable: %w", err)
	}
	// A node lets its own timers be late. Inits are forked from this thread.
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, defaultTimerSlack, 0, 0, 0); err != nil {
		return fmt.Errorf("set the tasks' timer slack: %w", err)
	}
	// Sandboxes must not share the node's session keyring. Without the call in
	// the kernel there is no keyring to share.
	_, _ = unix.KeyctlJoinSessionKeyring("")
	l := &launcher{class: classOfEnvironment(), buf: make([]byte, protocol.MaxControlMessage), oob: make([]byte, unix.CmsgSpace(253*4))}
	if err := l.prepare(); err != nil {
		return errors.Join(err, l.answer(protocol.Answer{Err: err.Error()}, -1))
	}
	if err := l.answer(protocol.Answer{}, l.base.writable); err != nil {
		return err
	}
	unix.Close(l.base.writable) // no init may inherit it
	for {
		err := l.serve()
		if errors.Is(err, errNodeGone) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func classOfEnvironment() protocol.Class {
	off, _ := strconv.ParseUint(os.Getenv(protocol.OffVariable), 10, 64)
	return protocol.Class{Root: os.Getenv(protocol.RootVariable), Off: protocol.Control(off)}
}

// told says whether this launcher is to do without an isolation layer.
func told(name string) bool {
	return slices.Contains(strings.Split(os.Getenv(protocol.WeakerEnv), ","), name)
}
