//go:build gvisor

package guest_test

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast/sandbox"
)

func TestGuestsHaveDifferentProcessIDs(t *testing.T) {
	m := newMachine(t)
	var pids []int
	for range 3 {
		out, _ := m.run(t, m.spec(t, `echo $$ $(ls /proc/1/task | wc -l)`))
		first, second, _ := strings.Cut(strings.TrimSpace(out), " ")
		pid, err := strconv.Atoi(first)
		check(t, err)
		if len(second) > 2 {
			t.Errorf("the agent is left with %s threads", second)
		}
		for _, other := range pids {
			if max(pid-other, other-pid) < 100 {
				t.Errorf("two commands have the IDs %d and %d", other, pid)
			}
		}
		pids = append(pids, pid)
	}
}

func TestForksGoOnWithDifferentProcessIDs(t *testing.T) {
	m := newMachine(t)
	spec := m.spec(t, `nc -l -p 7000 -e sh & until netstat -ltn | grep -q :7000; do :; done; echo >/ready; wait`)
	g := m.start(t, spec, "")
	awaitLines(t, g, "/ready", 1)
	memory := suspend(t, g)
	var pids [2]int
	for i := range pids {
		g := m.start(t, spec, memory)
		shell, err := g.Dial(t.Context(), 7000)
		check(t, err)
		pids[i] = settledPID(t, shell)
		shell.Close()
		g.Kill(sandbox.EndCancelled)
		g.Wait()
	}
	if max(pids[0]-pids[1], pids[1]-pids[0]) < 20 {
		t.Errorf("two forks go on with the IDs %v", pids)
	}
}

// settledPID has a shell start processes until the agent no longer skips IDs between them, and
// returns the last ID less their number. It reads no file, since the agent takes an ID for each read.
func settledPID(t *testing.T, shell net.Conn) int {
	t.Helper()
	check(t, shell.SetDeadline(time.Now().Add(time.Minute)))
	var last, started int
	for inARow := 0; inARow < 20; inARow++ {
		_, err := fmt.Fprintln(shell, "true & wait $!; echo $!")
		check(t, err)
		var pid int
		_, err = fmt.Fscanln(shell, &pid)
		check(t, err)
		if pid != last+1 {
			inARow = 0
		}
		last = pid
		started++
	}
	return last - started
}

func TestGuestShowsLoopbackInSys(t *testing.T) {
	m := newMachine(t)
	out, _ := m.run(t, m.spec(t, `cd /sys/class; ls net; test -L net/lo || cat net/lo/mtu; ls -d power_supply; touch new; wc -c </proc/sys/kernel/random/boot_id`))
	if want := "lo\n65536\npower_supply\ntouch: new: Read-only file system\n37\n"; out != want {
		t.Errorf("got %q, want %q", out, want)
	}
}
