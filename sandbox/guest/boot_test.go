//go:build gvisor

package guest_test

import (
	"strconv"
	"strings"
	"testing"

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
	// It starts no process until it is restored, and the agent then has a second to skip IDs.
	spec := m.spec(t, `mkfifo /tmp/never; exec 3<>/tmp/never; echo >/ready
		until [ -e /run/secrets/restored ]; do read -t 0.05 <&3; done
		read -t 1 <&3; sh -c 'echo $$' >/dev/shm/pid; read <&3`)
	g := m.start(t, spec, "")
	awaitLines(t, g, "/ready", 1)
	memory := suspend(t, g)
	spec.Secrets = []sandbox.Secret{{Name: "restored", Value: []byte("yes")}}
	var pids [2]int
	for i := range pids {
		g := m.start(t, spec, memory)
		pid, err := strconv.Atoi(strings.TrimSpace(awaitLines(t, g, "/dev/shm/pid", 1)))
		check(t, err)
		pids[i] = pid
		g.Kill(sandbox.EndCancelled)
		g.Wait()
	}
	if max(pids[0]-pids[1], pids[1]-pids[0]) < 20 {
		t.Errorf("two forks go on with the IDs %v", pids)
	}
}

func TestGuestShowsLoopbackInSys(t *testing.T) {
	m := newMachine(t)
	out, _ := m.run(t, m.spec(t, `cd /sys/class; ls net; test -L net/lo || cat net/lo/mtu; ls -d power_supply; touch new; wc -c </proc/sys/kernel/random/boot_id`))
	if want := "lo\n65536\npower_supply\ntouch: new: Read-only file system\n37\n"; out != want {
		t.Errorf("got %q, want %q", out, want)
	}
}
