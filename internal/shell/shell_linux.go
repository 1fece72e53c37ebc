package shell

import (
	"cmp"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// FindProgram returns a name as it is if that has a slash, or is not in the search path.
func FindProgram(name, search string) string {
	if strings.Contains(name, "/") {
		return name
	}
	for dir := range strings.SplitSeq(search, ":") {
		file := cmp.Or(dir, ".") + "/" + name
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && unix.Access(file, unix.X_OK) == nil {
			return file
		}
	}
	return name
}

// ExitCode returns what a shell puts in $? for a child that ended so.
func ExitCode(state syscall.WaitStatus) int {
	if state.Signaled() {
		return 128 + int(state.Signal())
	}
	return state.ExitStatus()
}

// RelayedSignals catches those that the caller passes on to the program. SIGURG is Go's own.
func RelayedSignals() <-chan os.Signal {
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGABRT, unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM, unix.SIGTERM, unix.SIGXCPU)
	return signals
}
