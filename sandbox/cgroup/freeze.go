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

	"golang.org/x/sys/unix"
)

// A group has two switches, and its processes run only while both are thawed. A suspension
// freezes the group itself. A pause freezes a child, to which it moves the processes.

const (
	freezerStateV1 = "freezer.state"
	pausedChild    = "paused"
)

// threadsFile lists a group's living threads, by version.
var threadsFile = [3]string{1: "tasks", 2: "cgroup.threads"}

// Switch stops and resumes the processes of a group, which cannot notice it.
type Switch struct {
	File         string // to write one of these to
	Freeze, Thaw string

	dir     string
	from    string // the group whose processes belong in dir, or ""
	version int
}

func newSwitch(dir string, version int) *Switch {
	if version == 2 {
		return &Switch{File: filepath.Join(dir, "cgroup.freeze"), Freeze: "1", Thaw: "0", dir: dir, version: 2}
	}
	return &Switch{File: filepath.Join(dir, freezerStateV1), Freeze: "FROZEN", Thaw: "THAWED", dir: dir, version: 1}
}

// CanFreeze reports whether groups have switches.
func (m *Manager) CanFreeze() bool {
	return slices.ContainsFunc(m.hier, func(h hierarchy) bool {
		return h.version == 2 && !h.rare() || slices.Contains(h.controllers, Freezer)
	})
}

// Suspension returns the switch that nothing but KillAll and Remove overrides, or nil
// on a machine without a freezer.
func (g *Group) Suspension() *Switch {
	for _, d := range g.dirs {
		if d.version == 2 || d.has(Freezer) {
			return newSwitch(d.path, d.version)
		}
	}
	return nil
}

// Switch prepares a group for being paused. It must not run beside KillAll or Remove.
func (m *Manager) Switch(g *Group) (*Switch, error) {
	outer := g.Suspension()
	if outer == nil {
		return nil, errors.New("this machine has cgroup v1 without the freezer controller: mount that")
	}
	s := newSwitch(filepath.Join(outer.dir, pausedChild), outer.version)
	s.from = outer.dir
	if err := makeDir(s.dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("make cgroup: %w", err)
	}
	g.spoilt = true
	return s, nil
}

// Frozen reports whether every process has stopped. Call it repeatedly after writing
// Freeze: for a pause it also moves the processes under the switch.
func (s *Switch) Frozen() (bool, error) {
	if moved, err := s.gather(); moved || err != nil {
		return false, err
	}
	if s.version == 2 {
		events, err := os.ReadFile(filepath.Join(s.dir, "cgroup.events"))
		return strings.Contains(string(events), "frozen 1"), err
	}
	state, err := os.ReadFile(s.File)
	return strings.TrimSpace(string(state)) == s.Freeze, err
}

// gather goes by threads, because a process whose first thread has exited stays listed where it was.
func (s *Switch) gather() (moved bool, err error) {
	if s.from == "" {
		return false, nil
	}
	outside, err := readIDs(filepath.Join(s.from, threadsFile[s.version]))
	for _, thread := range outside {
		if err := write(filepath.Join(s.dir, "cgroup.procs"), strconv.Itoa(thread)); err != nil && !errors.Is(err, unix.ESRCH) {
			return false, fmt.Errorf("move a process into the freezer: %w", err)
		}
	}
	return len(outside) > 0, err
}

// Leave moves the processes back after a pause on v2, where the child lacks the files in which
// programs look for their limits. One that is forked meanwhile may stay behind.
func (s *Switch) Leave() {
	if s.version != 2 || s.from == "" {
		return
	}
	pids, _ := readIDs(filepath.Join(s.dir, "cgroup.procs")) // the group may be gone
	for _, pid := range pids {
		_ = write(filepath.Join(s.from, "cgroup.procs"), strconv.Itoa(pid)) // it may have exited
	}
}

// MayStall reports whether Frozen can stay false until Freeze is written again. V1 misses
// a process that was entering vfork, which then waits for its frozen child.
func (s *Switch) MayStall() bool { return s.version == 1 }

// Thawed reports whether the group is not, or no longer, meant to be frozen.
func (s *Switch) Thawed() bool {
	state, err := os.ReadFile(s.File)
	return err != nil || strings.TrimSpace(string(state)) == s.Thaw
}

// OpenMembers opens the list of the group's processes. It has their IDs in its reader's pid namespace.
func (g *Group) OpenMembers() (*os.File, error) {
	return os.Open(filepath.Join(g.dirs[0].path, "cgroup.procs"))
}

// thaw lets the killed processes of a group on v1 die. On v2 they can while they are frozen.
func (g *Group) thaw() {
	for _, d := range g.dirs {
		if d.has(Freezer) {
			thawV1(d.path)
		}
	}
}

func thawV1(group string) {
	for _, dir := range []string{filepath.Join(group, pausedChild), group} {
		_ = write(filepath.Join(dir, freezerStateV1), "THAWED") // it may not be there
	}
}

// thawAll is thaw for the groups that a dead node has left below a parent.
func thawAll(parent string) {
	files, _ := filepath.Glob(filepath.Join(parent, "*", freezerStateV1))
	for _, file := range files {
		thawV1(filepath.Dir(file))
	}
}

// rmdir removes an empty group, with the child that a pause has made.
func rmdir(group string) error {
	err := unix.Rmdir(group)
	if !errors.Is(err, unix.EBUSY) {
		return err
	}
	_ = unix.Rmdir(filepath.Join(group, pausedChild)) // the group's own error tells
	return unix.Rmdir(group)
}
