package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// Kinds of report.
const (
	ReportReady      = 1 + iota // the script is done, where no command follows
	ReportSetup                 // a step of the script failed: Step, Errno
	ReportCommand               // policy is in force; with the pidfd of the command's process, which waits for the task
	ReportExecFailed            // Step is the stage, Errno
	ReportExited                // Status, usage; after TaskReusable, perhaps with the pidfd of the next command's process
	ReportListener              // with the listener of the seccomp filter, before ReportCommand
)

// Stages of starting the command.
const (
	StageMessage = 1 + iota
	StageFork
	StageWorkDir
	StageExec
	StageGone // no task came; not reported
	StageTerminal
)

// The step of ReportExited: whether the command left processes behind.
const (
	LeftPerhaps = iota
	LeftNothing
)

// Report is what an init says, in host byte order.
type Report struct {
	Kind   int32
	Step   int32
	Errno  int32
	Status int32 // wait status
	User   int64 // µs
	System int64 // µs
	MaxRSS int64 // KiB

	TmpFull int64 // 1 if the command ended with /tmp full
	ShmFull int64 // likewise for /dev/shm
	IPC     int64 // with that pidfd: 1 if System V objects may be left
}

// ReportSize is the length of a Report in bytes.
const ReportSize = int(unsafe.Sizeof(Report{}))

// DecodeReport refuses a message of any other length than ReportSize.
func DecodeReport(b []byte) (r Report, ok bool) {
	if len(b) != ReportSize {
		return r, false
	}
	_, err := binary.Decode(b, binary.NativeEndian, &r)
	return r, err == nil
}

// ErrInitGone is returned by Receive when the other end has closed the socket.
var ErrInitGone = errors.New("its init died")

// Receive returns the next report and the descriptor that came along, or -1.
func Receive(conn *os.File) (Report, int, error) {
	b := make([]byte, ReportSize+1)
	n, fds, err := linux.RecvFDs(conn, b, make([]byte, unix.CmsgSpace(4)))
	if err != nil {
		return Report{}, -1, err
	}
	fd := -1
	if len(fds) > 0 {
		fd = fds[0]
	}
	if n == 0 {
		return Report{}, fd, ErrInitGone
	}
	rep, ok := DecodeReport(b[:n])
	if !ok {
		return Report{}, fd, fmt.Errorf("report of %d bytes, want %d", n, ReportSize)
	}
	return rep, fd, nil
}

// StartFailure explains a ReportExecFailed to the task's user.
func StartFailure(r Report) string {
	e := unix.Errno(r.Errno)
	switch r.Step {
	case StageWorkDir:
		return fmt.Sprintf("enter the working directory: %v", e)
	case StageExec:
		switch e {
		case unix.ENOENT:
			return "command not found: it, and the interpreter of a script, must be on the worker, in the image, or in an input or mount"
		case unix.EACCES:
			return "command may not be executed: permission denied"
		case unix.ENOEXEC:
			return "command is not a program for this machine: exec format error"
		}
		return fmt.Sprintf("execute the command: %v", e)
	case StageTerminal:
		return fmt.Sprintf("open one of the task's 16 terminals: %v", e)
	case StageFork:
		return fmt.Sprintf("create the command's process: %v", e)
	}
	return fmt.Sprintf("hand over the task: %v", e)
}
