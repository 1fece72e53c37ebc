package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// hierarchy is one tree in which every attempt gets a directory. Controllers
// that share a mount share it.
type hierarchy struct {
	version     int
	dir         string // our parent group
	base, leaf  string
	controllers []string
	mount       string
	maxPIDs     int64      // of one attempt; set by open
	above       []groupDir // with PIDs: our parent group and its ancestors; likewise
}

// rare is a hierarchy that only groups with a limit of IO, or with devices, enter: each one
// more costs a grace period of the kernel, some ms on an idle machine.
func (h hierarchy) rare() bool {
	return len(h.controllers) == 1 && (h.controllers[0] == IO || h.controllers[0] == Devices)
}

// Manager makes and removes groups below one parent per hierarchy.
type Manager struct {
	hier []hierarchy
	lock int // flocked descriptor of the first parent; -1 when closed
	// stuck names the groups that Stale could not remove, because a process waits for a disk.
	stuck map[string]bool

	trim sync.Mutex  // held by Trim, before mu
	mu   sync.Mutex  // leaf
	idle []*Group    // see Release
	rest *time.Timer // until they are removed

	opens openLog
}

// Open makes the parent groups "holdfast-<name>" and locks them. The error is
// *ErrMissing, ErrBusy or what the file system said.
func Open(loc map[string]Location, name string) (*Manager, error) {
	m := &Manager{lock: -1}
	for _, c := range []string{Memory, CPU, PIDs, CPUAcct, IO, Freezer, Devices} {
		l, ok := loc[c]
		if !ok {
			if slices.Contains(Required, c) {
				return nil, &ErrMissing{Controller: c}
			}
			continue
		}
		dir := filepath.Join(l.Base, "holdfast-"+name)
		if i := slices.IndexFunc(m.hier, func(h hierarchy) bool { return h.dir == dir }); i >= 0 {
			m.hier[i].controllers = append(m.hier[i].controllers, c)
			continue
		}
		m.hier = append(m.hier, hierarchy{version: l.Version, dir: dir, base: l.Base, leaf: l.Leaf, controllers: []string{c}, mount: l.Mount})
	}
	var err error
	for range openTries {
		err = m.tryOpen()
		if err == nil {
			return m, nil
		}
		if !errors.Is(err, ErrBusy) && !errors.Is(err, errSwept) {
			return nil, err
		}
		time.Sleep(openPause)
	}
	if errors.Is(err, errSwept) {
		return nil, err
	}
	return nil, fmt.Errorf("%w: %s", ErrBusy, m.hier[0].dir)
}

const (
	// A parent is in use for a moment while another node takes it for an orphan.
	// 300 tries are 3 s: a node that gives up runs no task until it starts again.
	openTries = 300
	openPause = 10 * time.Millisecond
	// sweepHold is how long such a node keeps a parent from its owner, who may come
	// back just now. A thousand groups take longer, some ms each.
	sweepHold = 300 * time.Millisecond
)

var errSwept = errors.New("another node removed the parent group while it was made")

// tryOpen makes the parents and locks the first.
func (m *Manager) tryOpen() error {
	for i := range m.hier {
		err := m.hier[i].open()
		if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENODEV) { // gone before, or after, its file was opened
			return fmt.Errorf("%w: %w", errSwept, err)
		}
		if err != nil {
			return err
		}
	}
	fd, err := lockDir(m.hier[0].dir)
	if err != nil {
		return err
	}
	// An orphan's sweeper may have been between our mkdir and our lock.
	for _, h := range m.hier {
		if _, err := os.Stat(h.dir); err != nil {
			unix.Close(fd)
			return fmt.Errorf("%w: %w", errSwept, err)
		}
	}
	m.lock = fd
	for i := range m.hier {
		m.hier[i].openAbove()
	}
	return nil
}

// lockDir locks a parent group: the first hierarchy's, which is for all of them. So
// that one is made first and removed last, and only who has its lock removes any.
// ErrBusy when another process holds it, errSwept when it is not there, or not any
// more: a lock on what was removed is no lock.
func lockDir(dir string) (int, error) {
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) {
		return -1, errSwept
	}
	if err != nil {
		return -1, fmt.Errorf("open cgroup %s: %w", dir, err)
	}
	if err := unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		unix.Close(fd)
		if errors.Is(err, unix.EWOULDBLOCK) {
			return -1, fmt.Errorf("%w: %s", ErrBusy, dir)
		}
		return -1, fmt.Errorf("lock cgroup %s: %w", dir, err)
	}
	var locked, now unix.Stat_t
	if err := errors.Join(unix.Fstat(fd, &locked), unix.Stat(dir, &now)); err != nil || now.Ino != locked.Ino {
		unix.Close(fd)
		return -1, errSwept
	}
	return fd, nil
}

func (h *hierarchy) open() error {
	if h.version == 2 {
		if h.leaf != "" {
			if err := enterLeaf(h.base, h.leaf); err != nil {
				return err
			}
		}
		if err := enable(h.base, h.controllers); err != nil {
			return err
		}
	}
	if err := os.Mkdir(h.dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("make cgroup: %w", err)
	}
	if slices.Contains(h.controllers, PIDs) {
		if err := h.boundPIDs(); err != nil {
			return err
		}
	}
	if h.version == 2 {
		return enable(h.dir, h.controllers)
	}
	if slices.Contains(h.controllers, Memory) {
		// All attempts together leave the node's own sockets some. Besides, the kernel
		// patches its code when the first group of the machine gets this limit and
		// when the last one goes: let that not be a task's.
		if err := write(filepath.Join(h.dir, tcpLimit), strconv.FormatInt(SocketBytes(), 10)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("count socket buffers: %w", err)
		}
	}
	return nil
}

// enterLeaf moves all processes out of base: a v2 group with processes cannot
// give controllers to its children.
func enterLeaf(base, leaf string) error {
	if err := os.Mkdir(leaf, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("make the node's own cgroup: %w", err)
	}
	if err := write(filepath.Join(leaf, "cgroup.procs"), strconv.Itoa(os.Getpid())); err != nil {
		return fmt.Errorf("move the node into its own cgroup: %w", err)
	}
	return evacuate(base, leaf)
}

// enable gives the controllers to dir's children.
func enable(dir string, controllers []string) error {
	file := filepath.Join(dir, "cgroup.subtree_control")
	have, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("read enabled controllers: %w", err)
	}
	var want []string
	for _, c := range controllers {
		if !slices.Contains(strings.Fields(string(have)), c) {
			want = append(want, "+"+c)
		}
	}
	if len(want) == 0 {
		return nil
	}
	if err := write(file, strings.Join(want, " ")); err != nil {
		return fmt.Errorf("enable controllers %v for children of %s: %w", want, dir, err)
	}
	return nil
}

// Stale kills whatever lives in groups below the parent, removes them and says
// how many groups those were. Call it before the first Create.
func (m *Manager) Stale() (int, error) {
	ids := map[string]bool{}
	m.stuck = map[string]bool{}
	var errs []error
	for _, h := range m.hier { // in whichever hierarchy that is: a process leaves none before it can die
		groups, _ := filepath.Glob(filepath.Join(h.dir, "*", quotaFile[h.version]))
		for _, file := range groups {
			_ = write(file, noQuota[h.version])
		}
		thawAll(h.dir)
	}
	for _, h := range m.hier {
		entries, err := os.ReadDir(h.dir)
		if err != nil {
			errs = append(errs, fmt.Errorf("list stale cgroups: %w", err))
			continue
		}
		for _, e := range entries {
			if e.IsDir() {
				ids[e.Name()] = true
				dir := filepath.Join(h.dir, e.Name())
				if len(m.stuck) > 0 { // one wait is enough: the node has yet to thaw what they wait for
					killAll(dir)
					err = os.NewSyscallError("remove cgroup "+dir, rmdir(dir))
				} else {
					err = removeDir(dir, func(int) { killAll(dir) })
				}
				if err != nil {
					m.stuck[e.Name()] = true
					errs = append(errs, err)
				}
			}
		}
	}
	return len(ids), errors.Join(errs...)
}

// SweepOrphans removes the empty groups of nodes that died and never came back,
// and says how many nodes those were. A parent without a lock has no owner; its
// processes died with their launcher, and a group that still has some stays.
func (m *Manager) SweepOrphans() int {
	names := map[string]bool{}
	for _, h := range m.hier {
		found, _ := filepath.Glob(filepath.Join(h.base, "holdfast-*"))
		for _, dir := range found {
			if name := filepath.Base(dir); !strings.HasPrefix(name, "holdfast-chaos-") { // a tester's, who has no lock
				names[name] = true
			}
		}
	}
	delete(names, filepath.Base(m.hier[0].dir))
	swept := 0
	for name := range names {
		gone, more := m.sweep(name)
		for more {
			time.Sleep(2 * openPause) // its owner's turn
			gone, more = m.sweep(name)
		}
		if gone {
			swept++
		}
	}
	return swept
}

// sweep says whether all is gone, or else whether more can go.
func (m *Manager) sweep(name string) (gone, more bool) {
	first := filepath.Join(m.hier[0].base, name)
	fd, err := lockDir(first)
	has := func(h hierarchy) bool {
		_, err := os.Stat(filepath.Join(h.base, name))
		return err == nil
	}
	// Only the others may be left. If none is, its owner has just removed it, and it must stay away.
	if errors.Is(err, errSwept) && slices.ContainsFunc(m.hier, has) && os.Mkdir(first, 0o755) == nil {
		fd, err = lockDir(first)
	}
	if err != nil {
		return false, false
	}
	defer unix.Close(fd)
	gone = true
	begun := time.Now()
	for _, h := range slices.Backward(m.hier) {
		parent := filepath.Join(h.base, name)
		thawAll(parent)
		entries, _ := os.ReadDir(parent)
		for _, e := range entries {
			if e.IsDir() && rmdir(filepath.Join(parent, e.Name())) == nil && time.Since(begun) > sweepHold {
				return false, true
			}
		}
		if err := unix.Rmdir(parent); err != nil && !errors.Is(err, unix.ENOENT) {
			gone = false
		}
	}
	return gone, false
}

// Close unlocks the parents and removes them if they are empty.
func (m *Manager) Close() error {
	if m.lock < 0 {
		return nil
	}
	m.mu.Lock()
	if m.rest != nil {
		m.rest.Stop()
	}
	m.mu.Unlock()
	m.opens.close()
	errs := []error{m.Trim()}
	if len(m.stuck) > 0 {
		_, err := m.Stale()
		errs = append(errs, err)
	}
	for _, h := range slices.Backward(m.hier) {
		for _, d := range h.above {
			d.closeCounters()
		}
		errs = append(errs, removeDir(h.dir, nil))
	}
	unix.Close(m.lock)
	m.lock = -1
	return errors.Join(errs...)
}

// removeTries bounds the wait for a group to empty: the kernel detaches dying
// processes a moment after their death is reported. 400 tries are about 2 s.
const removeTries = 400

// removeDir removes one group. While something is in it, it calls busy, if that is
// given, with the number of the try.
func removeDir(dir string, busy func(try int)) error {
	wait := 50 * time.Microsecond
	var err error
	for try := range removeTries {
		err = rmdir(dir)
		if err == nil || errors.Is(err, unix.ENOENT) {
			return nil
		}
		if !errors.Is(err, unix.EBUSY) {
			break
		}
		if busy != nil {
			busy(try)
		}
		time.Sleep(wait)
		wait = min(wait*2, 5*time.Millisecond)
	}
	return fmt.Errorf("remove cgroup %s: %w", dir, err)
}

func killAll(dir string) {
	pids, _ := members(dir) // none when it is gone
	for _, pid := range pids {
		if pid > 1 && pid != os.Getpid() {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
}

// members lists the processes in a group.
func members(dir string) ([]int, error) {
	pids, err := readIDs(filepath.Join(dir, "cgroup.procs"))
	paused, _ := readIDs(filepath.Join(dir, pausedChild, "cgroup.procs")) // few groups have that child
	if len(paused) == 0 {
		return pids, err
	}
	pids = append(pids, paused...)
	slices.Sort(pids)
	return slices.Compact(pids), err
}

// readIDs reads a list of processes or threads. Those outside of our pid namespace have no
// number here but 0, and are left out: kill(0) would hit us.
func readIDs(file string) (pids []int, err error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("list the processes of a cgroup: %w", err)
	}
	for _, f := range strings.Fields(string(b)) {
		if pid, err := strconv.Atoi(f); err == nil && pid > 0 {
			pids = append(pids, pid)
		}
	}
	return pids, nil
}
