package layout

import (
	"errors"
	"os"
	"path/filepath"
)

// NodePreload is a module for Node's --require, without which os.networkInterfaces()
// throws and many development servers crash. That function asks netlink, which is
// denied on a host without seccomp notifications. The file is in /dev, which
// sandboxes on images have too.
const NodePreload = "/dev/.interfaces.cjs"

const nodePreload = `require("os").networkInterfaces = () => ({ lo: [
  { address: "127.0.0.1", netmask: "255.0.0.0", family: "IPv4", mac: "00:00:00:00:00:00", internal: true, cidr: "127.0.0.1/8" },
] });
`

// FurnishDev adds to the /dev of a root what it has besides devices.
func FurnishDev(root string) error {
	dir := root + "/dev"
	if err := errors.Join(os.Mkdir(dir+"/shm", 0o755), os.Mkdir(dir+"/pts", 0o755), os.Mkdir(root+BuildDir, 0o755)); err != nil {
		return err
	}
	for name, to := range map[string]string{"ptmx": "pts/ptmx", "fd": "/proc/self/fd", "stdin": "/proc/self/fd/0", "stdout": "/proc/self/fd/1", "stderr": "/proc/self/fd/2"} {
		if err := os.Symlink(to, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return os.WriteFile(root+NodePreload, []byte(nodePreload), 0o444)
}

// charDevice is a character device.
type charDevice struct {
	Path         string
	Major, Minor uint32
}

// BaseNodes are the devices of every sandbox.
var BaseNodes = []charDevice{
	{"/dev/null", 1, 3}, {"/dev/zero", 1, 5}, {"/dev/full", 1, 7},
	{"/dev/random", 1, 8}, {"/dev/urandom", 1, 9}, {"/dev/tty", 5, 0},
}

// DeviceTrees are the directories that a sandbox with devices has its own of.
var DeviceTrees = [...]string{"/dev", "/sys", "/proc/driver"}
