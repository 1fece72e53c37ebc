package sandbox

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// In a writable root, /tmp is a directory like any other, because rename fails between
// mounts. Unless it is to be kept, a file on the volume marks it as temporary.
const volumeTmpMark = "tmp-is-temporary"

// maxSocketSearchEntries bounds the delay of a start with a large /tmp.
const maxSocketSearchEntries = 5000

// HasTemporaryTmp reports whether /tmp in the upper layer is to be left out of a copy,
// because the next start empties it.
func (v *Volume) HasTemporaryTmp() bool {
	_, err := v.top.Lstat(volumeTmpMark)
	return err == nil
}

// dropTemporaryTmp removes what an earlier sandbox left in a temporary /tmp, and the mark.
func (v *Volume) dropTemporaryTmp() error {
	if !v.HasTemporaryTmp() {
		return nil
	}
	if err := RemoveTree(v.upper, "tmp"); err != nil {
		return err
	}
	return v.top.Remove(volumeTmpMark)
}

// prepareTmp reports whether /tmp is to be a directory of the tree.
func (o *Overlay) prepareTmp(writable bool) (inTree bool, err error) {
	if o.KeepTmp { // nothing listens on an earlier sandbox's sockets, and a server could not bind their paths
		linux.RemoveSockets(o.Volume.upper, "tmp", maxSocketSearchEntries)
	}
	if o.KeepTmp || !writable || !o.Volume.onDisk {
		return o.KeepTmp, o.Volume.dropTemporaryTmp()
	}
	err = o.resetTmp()
	if errors.Is(err, unix.ENOSPC) { // the user must be able to start and delete something
		return false, nil
	}
	return err == nil, err
}

// resetTmp leaves in /tmp only what the image has there.
func (o *Overlay) resetTmp() error {
	v := o.Volume
	if err := errors.Join(RemoveTree(v.top, volumeTmp), RemoveTree(v.upper, "tmp")); err != nil {
		return err
	}
	if err := v.top.WriteFile(volumeTmpMark, nil, 0o600); err != nil {
		return err
	}
	if err := v.upper.Mkdir("tmp", 0o777); err != nil {
		return err
	}
	for _, layer := range o.Layers {
		if _, err := os.Lstat(filepath.Join(layer, "tmp")); !errors.Is(err, fs.ErrNotExist) {
			return makeOpaque(v.upper, "tmp") // the layer is from a sandbox that kept it
		}
	}
	return nil
}

func makeOpaque(layer *os.Root, name string) error {
	dir, err := layer.Open(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	return os.NewSyscallError("setxattr", unix.Fsetxattr(int(dir.Fd()), "trusted.overlay.opaque", []byte("y"), 0))
}
