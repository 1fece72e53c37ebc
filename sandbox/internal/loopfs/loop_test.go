package loopfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestBtrfsGetsNoDirectIO(t *testing.T) {
	if loopFlags(unix.BTRFS_SUPER_MAGIC)&unix.LO_FLAGS_DIRECT_IO != 0 || loopFlags(unix.EXT4_SUPER_MAGIC)&unix.LO_FLAGS_DIRECT_IO == 0 {
		t.Error("direct I/O is for all hosts but Btrfs")
	}
}
