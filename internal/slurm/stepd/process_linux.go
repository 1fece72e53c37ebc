package stepd

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"

	"holdfast/internal/shell"

	"golang.org/x/sys/unix"
)

// adopt gives this process, and so its children, the submitter's umask and any higher limits.
func (s *Settings) adopt() {
	syscall.Umask(s.Umask)
	own := InheritedLimits()
	for resource, soft := range map[int]uint64{
		syscall.RLIMIT_STACK: max(own.StackBytes, s.Limits.StackBytes), syscall.RLIMIT_NOFILE: max(own.OpenFiles, s.Limits.OpenFiles),
	} {
		var limit syscall.Rlimit
		if syscall.Getrlimit(resource, &limit) == nil {
			limit.Cur = min(soft, limit.Max)
			_ = syscall.Setrlimit(resource, &limit) // any value up to the hard limit is allowed
		}
	}
}

// becomeTask replaces this process. If it cannot, it returns the exit code of a shell.
func becomeTask(command []string, env environ) error {
	env["SLURM_TASK_PID"] = strconv.Itoa(os.Getpid())
	command = withAddressLimit(command, env["PATH"])
	program := shell.FindProgram(command[0], env["PATH"])
	err := error(syscall.ENOENT)
	if strings.Contains(program, "/") {
		err = syscall.Exec(program, command, env.list())
	}
	if errors.Is(err, syscall.ENOEXEC) { // a script without #!
		err = syscall.Exec("/bin/bash", append([]string{"bash", program}, command[1:]...), env.list())
	}
	fmt.Fprintf(os.Stderr, "slurmstepd: error: execve(): %s: %v\n", command[0], err)
	if errors.Is(err, syscall.ENOENT) {
		return exitCode(127)
	}
	return exitCode(126)
}

// awaitChild returns its exit code as a shell does.
func awaitChild(pid int) int { return shell.ExitCode(awaitEnd(pid)) }

// awaitEnd takes a child that cannot be waited for to have exited with 1.
func awaitEnd(pid int) syscall.WaitStatus {
	var state syscall.WaitStatus
	for {
		_, err := syscall.Wait4(pid, &state, 0, nil)
		if err == nil {
			return state
		}
		if !errors.Is(err, syscall.EINTR) {
			return 1 << 8
		}
	}
}

// watchProcess returns a function that waits, without a thread, until any process has ended. It need not have been reaped.
func watchProcess(pid int) (await func(), err error) {
	fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK)
	if err != nil {
		return nil, err
	}
	file := os.NewFile(uintptr(fd), "pidfd")
	conn, _ := file.SyscallConn() // it fails only for a nil file
	hasEnded := func(uintptr) bool {
		for {
			ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
			if !errors.Is(err, unix.EINTR) {
				return ready > 0
			}
		}
	}
	return func() {
		defer file.Close()
		_ = conn.Read(hasEnded) // the file is open, and has no deadline
	}, nil
}

// procList returns a process's cmdline or environ.
func procList(pid int, name string) ([]string, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name))
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00"), err
}

// processesWith returns those that were started with a variable.
func processesWith(variable string) (pids []int) {
	entries, _ := os.ReadDir("/proc") // every sandbox has it
	var text bytes.Buffer
	for _, entry := range entries {
		pid := number(entry.Name())
		if pid == 0 {
			continue
		}
		file, err := os.Open("/proc/" + entry.Name() + "/environ")
		if err != nil {
			continue // it has ended
		}
		text.Reset()
		text.WriteByte(0)
		_, _ = text.ReadFrom(file) // likewise
		file.Close()
		if bytes.Contains(text.Bytes(), []byte("\x00"+variable+"=")) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// signalAll takes processes, and groups as negative numbers. It reports whether any got the signal.
func signalAll(targets []int, signal syscall.Signal) (sent bool) {
	for _, target := range targets {
		err := syscall.Kill(target, signal)
		sent = sent || err == nil
	}
	return sent
}

// sendHere signals a job's "steps" on this node, its "batch" script, or "all" of the script's process group. The script may be 0.
func sendHere(name, target string, script int) (sent bool) {
	signal := unix.SignalNum("SIG" + name)
	switch {
	case target == "steps":
		return signalAll(stepProcesses(), signal)
	case script == 0:
		return false
	case target == "batch":
		return signalAll([]int{script}, signal)
	}
	return signalAll([]int{-script}, signal)
}

// signalTarget replaces any target by the steps in a job that has no script.
func (s *Settings) signalTarget(target string) string {
	if s.Interactive {
		return "steps"
	}
	return target
}
