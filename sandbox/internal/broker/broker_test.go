package broker

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/notify"
	"holdfast/sandbox/internal/setgid"
)

func TestBoundsGrowWithTheMemoryLimit(t *testing.T) {
	for memory, want := range map[int64][2]int64{4 << 20: {8, 1 << 20}, 1 << 30: {256, 256 << 20}} {
		var b Broker
		b.Limit(memory)
		if got := [2]int64{b.maxSockets.Load(), b.maxACLBytes.Load()}; got != want {
			t.Errorf("with %d MiB: %v sockets and bytes of ACLs, want %v", memory>>20, got, want)
		}
	}
}

// The kernel ignores the upper half of a register that holds an int.
func TestArgumentsAreReadAsTheKernelReadsThem(t *testing.T) {
	const rubbish = 0xdead << 32
	var b Broker
	got, err := b.readChmod(notify.Call{Number: unix.SYS_FCHMOD, Args: [6]uint64{rubbish | 5, rubbish | unix.S_IFDIR | 0o3775}})
	if want := (setgid.Chmod{Target: setgid.Target{Dir: 5, Flags: unix.AT_EMPTY_PATH}, Mode: 0o3775}); err != nil || got != want {
		t.Errorf("got %+v (%v), want %+v", got, err, want)
	}
	cwd := int32(unix.AT_FDCWD)
	if _, err := b.readAttributeTarget(notify.Call{Number: unix.SYS_FSETXATTR, Args: [6]uint64{uint64(uint32(cwd))}}); !errors.Is(err, unix.EBADF) {
		t.Errorf("AT_FDCWD as a descriptor: %v", err)
	}
	if _, err := descriptorTarget(notify.Call{}); err != nil {
		t.Errorf("descriptor 0: %v", err)
	}
	if err := b.resizeBuffer(notify.Call{Args: [6]uint64{4: rubbish | 3}}); !errors.Is(err, unix.EINVAL) {
		t.Errorf("a size of three bytes: %v", err)
	}
}
