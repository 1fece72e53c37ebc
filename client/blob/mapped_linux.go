package blob

import (
	"os"

	"golang.org/x/sys/unix"
)

// exposeMappedWrites makes the next write through a memory mapping change a file's times.
// Only a write to a clean page does, so this starts writing the dirty ones to disk.
func exposeMappedWrites(f *os.File) {
	_ = unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE) // not every file system can
}
