package sandbox

import (
	"fmt"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/protocol"
)

func init() { probes["ia32"] = probeIA32 }

// probeIA32 enters the kernel as a 32-bit program would, by int 0x80: call 20
// is getpid there and writev here.
func probeIA32([]string) {
	code, err := unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		tell("mmap", err)
		return
	}
	copy(code, []byte{0xb8, 20, 0, 0, 0, 0xcd, 0x80, 0xc3}) // mov $20, %eax; int $0x80; ret
	tell("mprotect", unix.Mprotect(code, unix.PROT_READ|unix.PROT_EXEC))
	// A Go function value is the address of a word with the address of the code.
	entry := &struct{ code uintptr }{uintptr(unsafe.Pointer(&code[0]))}
	getpid := *(*func() int32)(unsafe.Pointer(&entry))
	fmt.Println("pid", getpid() == int32(unix.Getpid()))
}

// Numbers of ia32 and x32 mean other calls than the filter's table: the process
// dies before the kernel looks at one.
func TestAttackIA32(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	inParallel(t)
	free := probe(t, testRuntime(t, protocol.CtlSeccomp), Spec{}, "ia32")
	// A kernel without 32-bit programs takes the call for a fault, with and without a
	// filter; Go turns that signal into exit 2.
	none := free.ExitCode == 2 && strings.Contains(free.stderr, "SIGSEGV")
	if !none && !lines(free.stdout)["pid true"] {
		t.Errorf("without seccomp the attack should get further: %s", free)
	}
	inAllModes(t, func(t *testing.T, r *Runtime) {
		o := probe(t, r, Spec{}, "ia32")
		held := o.Reason == EndSignal && o.Signal == "SIGSYS" || none && o.ExitCode == 2 && strings.Contains(o.stderr, "SIGSEGV")
		if !held || !lines(o.stdout)["mprotect ok"] {
			t.Errorf("want death by SIGSYS: %s", o)
		}
	})
}

func TestAttackX32(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	inParallel(t)
	call := fmt.Sprint(0x40000000 | unix.SYS_GETPID)
	inAllModes(t, func(t *testing.T, r *Runtime) {
		o := probe(t, r, Spec{}, "raw", call)
		if o.Reason != EndSignal || o.Signal != "SIGSYS" {
			t.Errorf("want death by SIGSYS: %s", o)
		}
	})
	o := probe(t, testRuntime(t, protocol.CtlSeccomp), Spec{}, "raw", call)
	if missingLines(o, []string{"call ok|ENOSYS"}) != nil { // few kernels have x32
		t.Errorf("without seccomp the attack should get further: %s", o)
	}
}
