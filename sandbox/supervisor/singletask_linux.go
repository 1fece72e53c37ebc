package supervisor

import (
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// lastSignal is SIGRTMAX.
const lastSignal = 64

// runSingle stays beside one task only to copy its output. In other respects, the task behaves as if it had replaced srun.
func runSingle(command []string, env environ, files [3]*os.File, copies outputCopies) error {
	signals := make(chan os.Signal, lastSignal)
	signal.Notify(signals, slices.DeleteFunc(taskSignals(), signal.Ignored)...) // the task inherits the ignored ones
	session, _ := unix.Getsid(0)
	leadsSession := session == os.Getpid() // it then cannot leave its process group
	pid, err := startTask(command, env, files, leadsSession)
	if err != nil {
		return err
	}
	target := pid
	if leadsSession {
		target = -pid
		announceTask(pid)
	} else {
		recordTask(pid)
		if err := leaveGroup(); err == nil { // otherwise the task gets its group's signals twice
			_ = tell("apart", fmt.Sprint(pid, os.Getpid())) // it fails only as the job ends
		}
	}
	signal.Notify(signals, unix.SIGHUP, unix.SIGINT) // Go keeps no others ignored
	copies.start()
	go func() {
		for received := range signals {
			signalAll([]int{target}, received.(syscall.Signal))
		}
	}()
	state, err := awaitState(pid)
	forgetTask(pid)
	if leadsSession {
		_ = tell("relayed", pid)
	}
	if err != nil {
		return err
	}
	copied := copies.finish()
	switch {
	case state.Signaled():
		// Go's handlers would keep this process from ending by the same signal.
		return syscall.Exec("/bin/sh", []string{"srun", "-c", fmt.Sprintf("ulimit -c 0; kill -%d $$; exit %d", state.Signal(), 128+state.Signal())}, nil)
	case state.ExitStatus() != 0:
		return exitCode(state.ExitStatus())
	}
	return copied
}

func awaitState(pid int) (state syscall.WaitStatus, err error) {
	for {
		if _, err := syscall.Wait4(pid, &state, 0, nil); err != syscall.EINTR {
			return state, err
		}
	}
}

// taskSignals are all but those that srun and Go cause themselves.
func taskSignals() (signals []os.Signal) {
	for s := syscall.Signal(1); s <= lastSignal; s++ {
		if s != unix.SIGCHLD && s != unix.SIGPIPE && s != unix.SIGURG {
			signals = append(signals, s)
		}
	}
	return signals
}

// leaveGroup leaves the caller's process group to the task, so that srun passes on only the signals for its own process.
func leaveGroup() error {
	if syscall.Getpgrp() != os.Getpid() {
		return syscall.Setpgid(0, 0)
	}
	// A group's leader needs another process to found the new one.
	founder, err := syscall.ForkExec("/bin/true", []string{"true"}, &syscall.ProcAttr{Sys: &syscall.SysProcAttr{Setpgid: true}})
	if err != nil {
		return err
	}
	defer awaitChild(founder)
	return syscall.Setpgid(0, founder)
}
