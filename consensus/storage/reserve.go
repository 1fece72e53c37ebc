package storage

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"
)

// reserve is a file that does nothing but hold room on the disk. What a full
// disk has kept in the journal must go to the database at the next start, which
// needs room there. Without the reserve such a node could not start before
// somebody else has made some: it could neither leave its cluster in order, nor
// cut its log and forget old outputs.
type reserve struct {
	path string
	log  hclog.Logger
}

const (
	reserveFile = "log.reserve"
	// reserveBytes is what the database needs for a full journal of the smallest
	// entries, whose pages are half empty (see TestStartOnAFullDisk), and some for
	// the node's first steps.
	reserveBytes = 4 * 2 * journalHalf
	// reserveShare: a disk of which it would take more of the free room is left
	// alone. It is also what must be free again before a new one is made.
	reserveShare = 4
)

// give lets go of the room, and reports whether there was any.
func (r reserve) give() bool {
	if err := os.Remove(r.path); err != nil {
		return false
	}
	// Some file systems hand out the blocks only after that.
	return syncDir(filepath.Dir(r.path)) == nil
}

// keep makes the reserve if it is missing or hollow, and there is much more room than that.
func (r reserve) keep() {
	if r.holdsRoom() {
		return
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(filepath.Dir(r.path), &fs); err != nil || fs.Bavail*uint64(fs.Bsize) < reserveShare*reserveBytes {
		r.log.Debug("not enough free space to keep the disk reserve", "free", fs.Bavail*uint64(fs.Bsize), "error", err)
		return
	}
	if err := r.make(); err != nil {
		r.log.Debug("could not create the disk reserve", "error", errors.Join(err, os.Remove(r.path)))
	}
}

func (r reserve) make() error {
	f, err := os.OpenFile(r.path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|unix.O_CLOEXEC, fileMode)
	if err != nil {
		return err
	}
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		err = fallocate(int(f.Fd()), 0, 0, reserveBytes)
	}
	if errors.Is(err, unix.EOPNOTSUPP) || err == nil && !r.holdsRoom() {
		// ZFS only checks that there is room, and would compress zeros away.
		if _, err = io.CopyN(f, rand.Reader, reserveBytes); err == nil {
			err = f.Sync()
		}
	}
	return errors.Join(err, f.Close())
}

// fallocate is replaced by tests.
var fallocate = unix.Fallocate

// holdsRoom is false for a file that is missing, or mostly a hole.
func (r reserve) holdsRoom() bool {
	var st unix.Stat_t
	return unix.Lstat(r.path, &st) == nil && st.Blocks*512 >= reserveBytes*7/8
}

// openBackend opens the log, on a full disk with the room that was kept for that.
func (o *Options) openBackend(path string, r reserve) (Backend, error) {
	b, err := o.Backend(path)
	if !errors.Is(err, syscall.ENOSPC) {
		return b, err
	}
	if !r.give() {
		return nil, fmt.Errorf("%w\nThe disk is full. Free %d MiB on it, and start the node again: nothing that it acknowledged is lost", err, reserveBytes>>20)
	}
	o.Logger.Error("the disk is full: starting with the reserved space, which works only once. Free some space now", "folder", o.Dir)
	return o.Backend(path)
}
