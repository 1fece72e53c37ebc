package sandbox

import (
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// ownerRuntime is one that takes all starts to be for one owner.
func ownerRuntime(t *testing.T, off protocol.Control, owner string) *Runtime {
	r := testRuntime(t, off)
	r.networks.last, r.networks.run, r.networks.stay = owner, settledStarts, time.Hour
	return r
}

// gone runs a probe for an owner and waits until nothing of it is left.
func gone(t *testing.T, r *Runtime, spec Spec, name string, args ...string) outcome {
	t.Helper()
	o := probe(t, r, spec, name, args...)
	wantExit(t, o, 0)
	eventually(t, "it is gone", func() bool { r.mu.Lock(); defer r.mu.Unlock(); return len(r.living) == 0 })
	return o
}

// Attempts of one owner may follow each other in one network namespace. That it
// is so is worth a quarter of the processor time of a short task.
func TestNetworkIsUsedAgain(t *testing.T) {
	r := ownerRuntime(t, 0, "ann")
	spec := Spec{Owner: "ann"}
	first := gone(t, r, spec, "network").stdout
	if again := gone(t, r, spec, "network").stdout; again != first {
		t.Errorf("the same owner gets %s, then %s", first, again)
	}
	for _, owner := range []string{"bob", ""} {
		if other := gone(t, r, Spec{Owner: owner}, "network").stdout; other == first {
			t.Errorf("%q gets the network of another owner's attempt", owner)
		}
	}
}

// What an attempt left in its network namespace, or holds there from outside, is
// not in the next one's.
func TestAttackNetworkResidue(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	port := func(off protocol.Control) outcome {
		r := ownerRuntime(t, off, "ann")
		gone(t, r, Spec{Owner: "ann"}, "leave-port")
		return gone(t, r, Spec{Owner: "ann"}, "take-port")
	}
	if o := port(0); !lines(o.stdout)["bind ok"] {
		t.Errorf("a port of the last attempt: %s", o)
	}
	if o := port(protocol.CtlFresh); !lines(o.stdout)["bind EADDRINUSE"] {
		t.Errorf("in a network that was used the test should find the port taken: %s", o)
	}
	reached := func(off protocol.Control) bool {
		r := ownerRuntime(t, off, "ann")
		dir := hostDir(t, 1234, 0o755, 0o644)
		held := wayOut(t, dir)
		gone(t, r, withMount(Spec{Owner: "ann"}, dir, "/tmp/out", false), "pass-listener", "/tmp/out/sock")
		fds := <-held
		if len(fds) != 1 {
			t.Fatal("the listener did not come out")
		}
		defer linux.CloseAll(fds)
		return lines(gone(t, r, Spec{Owner: "ann"}, "dial", "tcp", meetPort).stdout)["tcp "+meetPort+" ok"]
	}
	if reached(0) {
		t.Error("an attempt reached a listener that the last one left with a process outside")
	}
	if !reached(protocol.CtlFresh) {
		t.Error("in a network that was used the attempt should reach the listener")
	}
}

func init() {
	probes["network"] = func([]string) { fmt.Println(os.Readlink("/proc/self/ns/net")) }
	probes["leave-port"], probes["take-port"], probes["pass-listener"] = probeLeavePort, probeTakePort, probePassListener
}

// probeLeavePort closes a connection from the side of its listener, whose port the
// kernel then keeps for a minute.
func probeLeavePort([]string) {
	l, err := net.Listen("tcp", meetPort)
	if err != nil {
		panic(err)
	}
	c, err := net.Dial("tcp", meetPort)
	if err != nil {
		panic(err)
	}
	s, err := l.Accept()
	if err != nil {
		panic(err)
	}
	s.Close()
	_, _ = c.Read(make([]byte, 1)) // its end
	c.Close()
}

// probeTakePort binds as programs do that do not ask for a port in use: Go does.
func probeTakePort([]string) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrInet4{Port: 47999, Addr: [4]byte{127, 0, 0, 1}})
	}
	tell("bind", err)
}

func probePassListener(args []string) {
	l, err := net.Listen("tcp", meetPort)
	if err != nil {
		panic(err)
	}
	f, err := l.(*net.TCPListener).File()
	if err != nil {
		panic(err)
	}
	out, err := net.Dial("unix", args[0])
	if err != nil {
		panic(err)
	}
	if _, _, err := out.(*net.UnixConn).WriteMsgUnix([]byte("x"), unix.UnixRights(int(f.Fd())), nil); err != nil {
		panic(err)
	}
}
