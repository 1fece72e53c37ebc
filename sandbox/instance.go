package sandbox

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// Instance is a sandbox of any runtime. *Sandbox describes the methods. An instance also
// runs commands and file operations, either as a Host or through an Agent.
type Instance interface {
	Wait() Result
	Done() <-chan struct{}
	Kill(EndReason)
	Stop(EndReason, time.Duration)
	Load() Load

	Dial(ctx context.Context, port uint16) (*net.TCPConn, error)
	OpenGateway() (*Gateway, error)

	ReadFile(ctx context.Context, name string, maxBytes int64) ([]byte, error)
	Freeze(v *Volume, timeout time.Duration) (thaw func() error, err error)
}

// Host is an instance whose processes and files the node can reach by itself.
type Host interface {
	Exec(context.Context, Command) (*Process, error)
	Files(within string, use func(*Files) error) error
	BeginChange() (end func())
}

// Agent is an instance with an agent inside: see package guest. What comes from it is
// as untrusted as the sandbox.
type Agent interface {
	OpenSession(context.Context) (net.Conn, error)
}

// Checkpointer is an instance that can save its memory.
type Checkpointer interface {
	// Checkpoint pauses the instance and writes its memory into an empty directory. It stays
	// paused until resume is called, or it is killed. After an error it runs on.
	Checkpoint(ctx context.Context, dir string) (resume func(), err error)
}

// ReadFile returns the start of a regular file in the sandbox.
func (s *Sandbox) ReadFile(_ context.Context, name string, maxBytes int64) (content []byte, err error) {
	err = s.Files("", func(files *Files) error {
		content, err = files.ReadFile(name, maxBytes)
		return err
	})
	return content, err
}

// ReadFile returns the start of a regular file.
func (f *Files) ReadFile(name string, maxBytes int64) ([]byte, error) {
	file, err := f.Open(name, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%q is not a regular file", name)
	}
	return io.ReadAll(io.LimitReader(file, maxBytes))
}

// Account is a user with its further groups.
type Account struct {
	User
	Groups []uint32
}

// OwnFiles is Sandbox.Files for a process that is root inside a sandbox.
func OwnFiles(account Account, within string, use func(*Files) error) error {
	root, err := os.OpenFile("/", unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer root.Close()
	return linux.AwaitThread(func() error {
		if err := account.assume(); err != nil {
			return fmt.Errorf("become user %d: %w", account.UID, err)
		}
		f := &Files{root: root}
		if within == "" {
			return use(f)
		}
		dir, err := f.Open(within, unix.O_PATH|unix.O_DIRECTORY)
		if err != nil {
			return err
		}
		defer dir.Close()
		return use(&Files{root: dir, within: within})
	})
}

// assume changes only this thread. Unless the account is root, that drops its capabilities.
func (a Account) assume() error {
	const keep = ^uintptr(0)
	groups := make([]int, len(a.Groups))
	for i, group := range a.Groups {
		groups[i] = int(group)
	}
	if err := unix.Setgroups(groups); err != nil {
		return err
	}
	for _, call := range [][2]uintptr{{unix.SYS_SETRESGID, uintptr(a.GID)}, {unix.SYS_SETRESUID, uintptr(a.UID)}} {
		if _, _, errno := unix.RawSyscall(call[0], keep, call[1], keep); errno != 0 {
			return errno
		}
	}
	return nil
}

// ResultOf describes a command that has ended with a status.
func ResultOf(status unix.WaitStatus) Result {
	if status.Exited() {
		return Result{Reason: EndExit, ExitCode: status.ExitStatus()}
	}
	return Result{Reason: EndSignal, ExitCode: -1, Signal: unix.SignalName(status.Signal())}
}

// ExecFailure explains an error of execve to the task's user.
func ExecFailure(err error) string {
	if errno, ok := err.(syscall.Errno); ok {
		return protocol.StartFailure(protocol.Report{Step: protocol.StageExec, Errno: int32(errno)})
	}
	return err.Error()
}
