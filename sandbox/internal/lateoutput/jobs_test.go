package lateoutput

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/internal/poll"
)

// leftovers are the processes of a script that has exited. Its output is the directory out.
type leftovers struct {
	dir   string
	group int
}

// The functions of such a script. A job has the test's socket as descriptor 3, unless it closes that.
const jobFunctions = `
	mkdir out
	idle() { : >ready$1; read -u 4; }
	compute() { : >ready$1; until [ -e stop ]; do :; done; }
	export -f idle compute
`

// leave runs a script, and waits for the files that its jobs create when they are ready.
func leave(t *testing.T, socket syscall.Conn, script string, ready ...string) leftovers {
	t.Helper()
	file, err := socket.(interface{ File() (*os.File, error) }).File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	never, hold, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer never.Close()
	t.Cleanup(func() { hold.Close() })
	shell := exec.CommandContext(t.Context(), "bash", "-c", jobFunctions+script)
	shell.Dir = t.TempDir()
	shell.ExtraFiles = []*os.File{file, never}
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // as in a sandbox; otherwise the kernel may hang up on stopped jobs
	if err := shell.Run(); err != nil {
		t.Fatal(err)
	}
	l := leftovers{dir: shell.Dir, group: shell.Process.Pid}
	t.Cleanup(func() {
		poll.True(t, "the jobs have ended", func() bool {
			pids := l.pids()
			for _, pid := range pids {
				_ = unix.Kill(pid, unix.SIGKILL) // it may have exited since
			}
			return len(pids) == 0
		})
	})
	for _, name := range ready {
		poll.True(t, name+" exists", func() bool { return unix.Access(filepath.Join(l.dir, name), unix.F_OK) == nil })
	}
	return l
}

func listen(t *testing.T, network string) syscall.Conn {
	t.Helper()
	address := "127.0.0.1:0"
	if network == "unix" {
		address = filepath.Join(t.TempDir(), "s")
	}
	listener, err := new(net.ListenConfig).Listen(t.Context(), network, address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	return listener.(syscall.Conn)
}

func (l leftovers) pids() (pids []int) {
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, _ := strconv.Atoi(entry.Name())
		if group, _ := unix.Getpgid(pid); pid != 0 && group == l.group && stateOf(pid) != "Z" {
			pids = append(pids, pid)
		}
	}
	return pids
}

// stateOf also says Z for a process that is gone.
func stateOf(pid int) string {
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	_, after, found := strings.CutLast(string(stat), ") ")
	if !found {
		return "Z"
	}
	return after[:1]
}

func (l leftovers) count(state string) int {
	return len(slices.DeleteFunc(l.pids(), func(pid int) bool { return stateOf(pid) != state }))
}

func (l leftovers) awaitAsleep(t *testing.T, processes int) {
	t.Helper()
	poll.True(t, "the idle jobs sleep", func() bool { return l.count("S") == processes })
}

// end does what follows a task's exit, with another limit for servers. It calls look before each look.
func (l leftovers) end(t *testing.T, limit time.Duration, look func()) Outcome {
	processes := func() []int {
		look()
		return l.pids()
	}
	r := Remains{Processes: processes, ToKill: true, OnlyFilters: true, FailIfBusy: true, Outputs: []string{l.dir + "/out"}}
	s := newSorter(r)
	s.servers.limit = limit
	return new(Watcher).end(t.Context(), r, s)
}
