package lateoutput

import (
	"bufio"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestIdleServerMayHaveItsLogAmongTheOutputs(t *testing.T) {
	for name, c := range map[string]struct{ redirections, open string }{
		"a server's log":  {redirections: ">log 2>&1"},
		"a server's data": {redirections: ">log 2>&1 5>data", open: "data"},
		"no server":       {redirections: ">log 2>&1 3<&-", open: "log"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			pid := startWithListener(t, dir, c.redirections)
			r := Remains{Processes: func() []int { return []int{pid} }, ToKill: true, OnlyFilters: true, FailIfBusy: true, Outputs: []string{dir}}
			s := newSorter(r)
			s.exitedAt = s.exitedAt.Add(-settleTime)
			s.killOthers(r.Processes())
			got := r.judgeKilled(inOrderOfIDs(s.killed), nil)
			fails := c.open != ""
			if len(s.killed) != 1 || got.Failed != fails || strings.Contains(got.Message, filepath.Join(dir, c.open)) != fails {
				t.Errorf("killed %d: %+v", len(s.killed), got)
			}
		})
	}
}

// startWithListener starts an idle shell that has a listening socket as descriptor 3, until its redirections apply.
func startWithListener(t *testing.T, dir, redirections string) (pid int) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	socket, err := listener.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	never, hold, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer never.Close()
	t.Cleanup(func() { hold.Close() })
	shell := exec.CommandContext(t.Context(), "bash", "-c", "exec 6>&1 "+redirections+"; echo >&6; read -u 4")
	shell.Dir = dir
	shell.ExtraFiles = []*os.File{socket, never}
	ready, err := shell.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = shell.Wait() }) // it has been killed
	if _, err := bufio.NewReader(ready).ReadByte(); err != nil {
		t.Fatal(err)
	}
	return shell.Process.Pid
}
