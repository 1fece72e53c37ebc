package sandbox

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// Fill takes all but leave bytes of the free space of a volume on disk, until the
// returned file is closed, which must precede Close. That takes next to nothing of the
// host's disk, and a crash undoes it. Files can still be read and deleted.
func (v *Volume) Fill(leave int64) (*os.File, error) {
	filler, err := os.OpenFile(linux.ProcPath(v.dir), os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("fill the volume: %w", err)
	}
	var st unix.Statfs_t
	err = unix.Fstatfs(int(filler.Fd()), &st)
	if free := int64(st.Bavail) * st.Bsize; err == nil && free > leave {
		err = unix.Fallocate(int(filler.Fd()), 0, 0, free-leave)
	}
	if err != nil && !errors.Is(err, unix.ENOSPC) { // then it is full
		filler.Close()
		return nil, fmt.Errorf("fill the volume: %w", err)
	}
	return filler, nil
}
