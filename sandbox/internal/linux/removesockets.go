package linux

import (
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// RemoveSockets deletes the sockets among the first maxEntries below top. The search is breadth-first,
// because sockets are near the top. It skips whatever it cannot read or delete.
func RemoveSockets(root *os.Root, top string, maxEntries int) {
	left := maxEntries
	for queue := []string{top}; len(queue) > 0 && left > 0; queue = queue[1:] {
		dir, err := root.OpenFile(queue[0], os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
		if err != nil {
			continue
		}
		entries, _ := dir.ReadDir(left)
		dir.Close()
		left -= len(entries)
		for _, entry := range entries {
			name := filepath.Join(queue[0], entry.Name())
			switch {
			case entry.Type() == fs.ModeSocket:
				_ = root.Remove(name)
			case entry.IsDir() && len(name) < len(unix.RawSockaddrUnix{}.Path):
				queue = append(queue, name)
			}
		}
	}
}
