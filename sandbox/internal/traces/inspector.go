package traces

import (
	"errors"
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// Inspector looks into the namespaces of one sandbox.
type Inspector struct {
	network *Network
	// places are what a task can change without owning it: the directories in memory, and then ptmx.
	places []int
	first  [2]usage // of those directories
}

// usage is what a file system holds.
type usage struct{ blocks, inodes uint64 }

func usageOf(fd int) (usage, error) {
	var st unix.Statfs_t
	if err := unix.Fstatfs(fd, &st); err != nil {
		return usage{}, err
	}
	if st.Type != unix.TMPFS_MAGIC || st.Blocks == 0 || st.Files == 0 {
		return usage{}, errors.New("only a bounded tmpfs counts all that it holds")
	}
	return usage{st.Blocks - st.Bfree, st.Files - st.Ffree}, nil
}

// Inspect prepares for the sandbox of an init that has run no task. The caller must then
// check that the init is alive, or else the process ID may have been another's.
func Inspect(pid int) (*Inspector, error) {
	proc := "/proc/" + strconv.Itoa(pid)
	network, err := OpenNetwork(proc)
	if err != nil {
		return nil, fmt.Errorf("open the sandbox's network: %w", err)
	}
	in := &Inspector{network: network}
	if err := in.openPlaces(proc + "/root"); err != nil {
		in.Close()
		return nil, fmt.Errorf("open the sandbox's directories: %w", err)
	}
	return in, nil
}

func (in *Inspector) openPlaces(rootPath string) error {
	root, err := unix.Open(rootPath, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(root)
	for _, name := range []string{"tmp", "dev/shm", "dev/pts/ptmx"} {
		fd, err := unix.Openat2(root, name, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS})
		if err != nil {
			return err
		}
		in.places = append(in.places, fd)
	}
	for i := range in.first {
		if in.first[i], err = usageOf(in.places[i]); err != nil {
			return err
		}
	}
	return nil
}

// Clean notes the files and sockets that are left, and resets the times.
func (in *Inspector) Clean(f *Findings) {
	for i, first := range in.first {
		now, err := usageOf(in.places[i])
		f.Note(File, err != nil || now != first)
	}
	f.Note(Socket, !in.network.Untouched())
	for _, fd := range in.places {
		f.Reset(protocol.CtlResetTimes, func() error { return touch(fd) })
	}
}

// touch gives a file the times of a new one.
func touch(fd int) error { return unix.UtimesNanoAt(fd, "", nil, unix.AT_EMPTY_PATH) }

// Close releases the sandbox's mounts and network namespace.
func (in *Inspector) Close() {
	in.network.Close()
	linux.CloseAll(in.places)
}
