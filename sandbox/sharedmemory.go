package sandbox

import (
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// SharedMemoryIsEmpty reports whether /dev/shm is known to have nothing but holdfast's own markers.
// Its used blocks do not tell, because the files that cover others stay there without a name.
func (f *Files) SharedMemoryIsEmpty() bool {
	const mostMarkers = 8
	dir, err := f.WithoutLinks().Open(sharedMemoryDir, os.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return false
	}
	defer dir.Close()
	names, err := dir.Readdirnames(mostMarkers + 1)
	if err != nil {
		return err == io.EOF
	}
	return len(names) <= mostMarkers && !slices.ContainsFunc(names, func(name string) bool { return !strings.HasPrefix(name, ".holdfast-") })
}
