//go:build linux || darwin

package safetar

import "golang.org/x/sys/unix"

// nextData returns the first range from offset on that is not a hole. If there is none, it starts at size.
func nextData(fd int, offset, size int64) (start, end int64, err error) {
	start, err = unix.Seek(fd, offset, unix.SEEK_DATA)
	if err == nil {
		end, err = unix.Seek(fd, start, unix.SEEK_HOLE)
	}
	if err == unix.ENXIO {
		return size, size, nil
	}
	return start, end, err
}
