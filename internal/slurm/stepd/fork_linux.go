package stepd

import (
	"cmp"
	"os"
	"runtime"
	"strings"
	"syscall"
	"unsafe"

	"holdfast/internal/shell"
)

// A task has its own process ID in SLURM_TASK_PID, so that must be written between fork and exec.
// syscall.ForkExec cannot do that, and a further start of this binary would double the supervisor's cost.

// child is all that the new process needs, since it cannot use Go's runtime.
type child struct {
	files    [3]uintptr
	ownGroup bool
	pid      *[11]byte // the value of SLURM_TASK_PID in env
	env      **byte
	execs    [2]execution // tried in turn
}

type execution struct {
	program   *byte
	arguments **byte
}

// startTask starts the process of a script or of a step's task, and returns its ID.
// A standard file of this process may be among the files only in its own place.
func startTask(command []string, env environ, files [3]*os.File, ownGroup bool) (int, error) {
	const pidVariable = "SLURM_TASK_PID"
	delete(env, pidVariable)
	command = withAddressLimit(command, env["PATH"])
	program := shell.FindProgram(command[0], env["PATH"])
	if !strings.Contains(program, "/") {
		program = "" // it was not found
	}
	words, wordsErr := syscall.SlicePtrFromStrings(append([]string{program, Program, "task"}, command...))
	variables, variablesErr := syscall.SlicePtrFromStrings(env.list())
	if err := cmp.Or(wordsErr, variablesErr); err != nil {
		return 0, err
	}
	c := &child{files: [3]uintptr{files[0].Fd(), files[1].Fd(), files[2].Fd()}, ownGroup: ownGroup}
	own := append([]byte(pidVariable+"="), make([]byte, len(c.pid))...)
	variables = append([]*byte{&own[0]}, variables...)
	c.pid, c.env = (*[11]byte)(own[len(pidVariable)+1:]), &variables[0]
	// If the command cannot be executed, becomeTask runs it with a shell or says why not.
	c.execs = [2]execution{{words[0], &words[3]}, {words[1], &words[1]}}

	executed, held, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	defer executed.Close()
	InheritedLimits()
	pid, errno := c.fork()
	runtime.KeepAlive(files)
	held.Close()
	if errno != 0 {
		return 0, errno
	}
	_, _ = executed.Read(make([]byte, 1)) // until the exec closes the child's copy: before that, a signal would be lost
	return int(pid), nil
}

// fork returns only in the parent.
//
//go:nosplit
//go:norace
//go:nocheckptr
func (c *child) fork() (uintptr, syscall.Errno) {
	pid, _, errno := syscall.RawSyscall(syscall.SYS_CLONE, uintptr(syscall.SIGCHLD), 0, 0)
	if errno != 0 || pid != 0 {
		return pid, errno
	}
	pid, _, _ = syscall.RawSyscall(syscall.SYS_GETPID, 0, 0, 0)
	digits := 0
	for rest := pid; rest > 0; rest /= 10 {
		digits++
	}
	for ; digits > 0; digits, pid = digits-1, pid/10 {
		c.pid[digits-1] = '0' + byte(pid%10)
	}
	if c.ownGroup {
		_, _, errno = syscall.RawSyscall(syscall.SYS_SETPGID, 0, 0, 0)
	}
	for fd := uintptr(0); fd < 3 && errno == 0; fd++ {
		if c.files[fd] != fd {
			_, _, errno = syscall.RawSyscall(syscall.SYS_DUP3, c.files[fd], fd, 0)
		}
	}
	for i := 0; i < len(c.execs) && errno == 0; i++ {
		e := &c.execs[i]
		_, _, _ = syscall.RawSyscall(syscall.SYS_EXECVE, uintptr(unsafe.Pointer(e.program)), uintptr(unsafe.Pointer(e.arguments)), uintptr(unsafe.Pointer(c.env)))
	}
	for {
		_, _, _ = syscall.RawSyscall(syscall.SYS_EXIT_GROUP, 126, 0, 0)
	}
}
