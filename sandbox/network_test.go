package sandbox

import (
	"io"
	"net"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// Where somebody listens on the host, and nothing gets there. The twin is the
// same program outside.
func TestAttackHostNetwork(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	needRoot(t)
	host, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer host.Close()
	abstract, err := net.Listen("unix", "@holdfast-test-"+newParent())
	if err != nil {
		t.Fatal(err)
	}
	defer abstract.Close()
	there := []string{"tcp", host.Addr().String(), "unix", abstract.Addr().String()}
	both(t, func(t *testing.T, r *Runtime) {
		o := probe(t, r, Spec{}, "dial", there...)
		wantExit(t, o, 0)
		got := lines(o.stdout)
		for l := range got {
			if strings.HasSuffix(l, " ok") || strings.HasPrefix(l, "interface ") && l != "interface lo" {
				t.Errorf("network: %s", l)
			}
		}
		if !got["interface lo"] {
			t.Errorf("lo is missing: %s", o)
		}
	})
	if o := onHost(t, "dial", there...); strings.Count(o.stdout, " ok\n") != 2 {
		t.Errorf("outside it should get to both: %s", o)
	}
}

// Two sandboxes must not talk; with a shared network namespace they would.
func TestSandboxesDoNotShareANetwork(t *testing.T) {
	talk := func(off protocol.Control) bool {
		r := testRuntime(t, off)
		pr, pw := io.Pipe()
		s, err := r.Start(t.Context(), Spec{ID: newID(), Command: []string{"/probe", "unix", "@meet"}, Env: []string{"HOLDFAST_PROBE=listen"},
			Mounts: []Mount{{Source: prober(t), Target: "/probe"}}}, Streams{Stdout: pw})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Wait()
		defer s.Kill(EndCancelled)
		defer pr.Close()
		if _, err := pr.Read(make([]byte, 20)); err != nil {
			t.Fatal(err)
		}
		o := probe(t, r, Spec{}, "dial", "unix", "@meet")
		return lines(o.stdout)["unix @meet ok"]
	}
	if talk(0) {
		t.Error("one sandbox reached another")
	}
	if linux.LandlockABI() >= 6 && talk(protocol.CtlNet) {
		t.Error("with a shared network Landlock does not keep abstract sockets apart")
	}
	if !talk(protocol.CtlNet | protocol.CtlLandlock) {
		t.Error("with a shared network the test sees nothing")
	}
}

// Kernels before 6.11 give a sandbox's network namespace in another way.
func TestNetworkIsFoundByNumber(t *testing.T) {
	r := ownerRuntime(t, 0, "ann")
	spec := withDefaults(shell("sleep 1000"))
	spec.Owner = "ann"
	s, err := r.Start(t.Context(), spec, Streams{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Wait()
	defer s.Kill(EndCancelled)
	var inodes [2]uint64
	for i, find := range []func() *os.File{s.leftNetwork, s.findNetwork} {
		f := find()
		if f == nil {
			t.Fatalf("way %d finds none", i)
		}
		defer f.Close()
		var st unix.Stat_t
		if err := unix.Fstat(int(f.Fd()), &st); err != nil {
			t.Fatal(err)
		}
		inodes[i] = st.Ino
	}
	if inodes[0] != inodes[1] {
		t.Errorf("two ways lead to two networks: %v", inodes)
	}
}
