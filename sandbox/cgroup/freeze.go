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

const freezerStateV1 = "freezer.state"

// onlyFreezes is a hierarchy that a group enters only when it is first frozen.
func (h hierarchy) onlyFreezes() bool { return slices.Equal(h.controllers, []string{Freezer}) }

// Switch stops and resumes the processes of a group, which cannot notice it.
type Switch struct {
	File         string // to write one of these to
	Freeze, Thaw string

	group   *Group
	dir     string
	version int
}

// Switch prepares a group for being frozen. It must not run beside KillAll or Remove.
func (m *Manager) Switch(g *Group) (*Switch, error) {
	for _, d := range g.dirs {
		if d.version == 2 {
			return &Switch{File: filepath.Join(d.path, "cgroup.freeze"), Freeze: "1", Thaw: "0", group: g, dir: d.path, version: 2}, nil
		}
	}
	i := slices.IndexFunc(m.hier, func(h hierarchy) bool { return slices.Contains(h.controllers, Freezer) })
	if i < 0 {
		return nil, errors.New("this machine has cgroup v1 without the freezer controller: mount that")
	}
	dir := filepath.Join(m.hier[i].dir, filepath.Base(g.dirs[0].path))
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("make cgroup: %w", err)
	}
	g.freezer = dir
	g.spoilt = true
	return &Switch{File: filepath.Join(dir, freezerStateV1), Freeze: "FROZEN", Thaw: "THAWED", group: g, dir: dir, version: 1}, nil
}

// Frozen reports whether every process has stopped. Call it repeatedly after writing
// Freeze: on v1 it also moves the processes into the freezer.
func (s *Switch) Frozen() (bool, error) {
	if s.version == 2 {
		events, err := os.ReadFile(filepath.Join(s.dir, "cgroup.events"))
		return strings.Contains(string(events), "frozen 1"), err
	}
	all, err := s.group.PIDs()
	if err != nil {
		return false, err
	}
	inside, err := members(s.dir)
	if err != nil {
		return false, err
	}
	slices.Sort(inside)
	outside := slices.DeleteFunc(all, func(pid int) bool {
		_, found := slices.BinarySearch(inside, pid)
		return found
	})
	for _, pid := range outside {
		if err := write(filepath.Join(s.dir, "cgroup.procs"), strconv.Itoa(pid)); err != nil && !errors.Is(err, unix.ESRCH) {
			return false, fmt.Errorf("move a process into the freezer: %w", err)
		}
	}
	state, err := os.ReadFile(s.File)
	return len(outside) == 0 && strings.TrimSpace(string(state)) == s.Freeze, err
}

// MayStall reports whether Frozen can stay false until Freeze is written again. V1 misses
// a process that was entering vfork, which then waits for its frozen child.
func (s *Switch) MayStall() bool { return s.version == 1 }

// Thawed reports whether the group is not, or no longer, meant to be frozen.
func (s *Switch) Thawed() bool {
	state, err := os.ReadFile(s.File)
	return err != nil || strings.TrimSpace(string(state)) == s.Thaw
}

// thaw lets the processes of a group on v1 die. On v2 they can while they are frozen.
func (g *Group) thaw() {
	if g.freezer != "" {
		_ = write(filepath.Join(g.freezer, freezerStateV1), "THAWED") // it may be gone
	}
}

// thawAll is thaw for the groups that a dead node has left below a parent.
func thawAll(parent string) {
	files, _ := filepath.Glob(filepath.Join(parent, "*", freezerStateV1))
	for _, file := range files {
		_ = write(file, "THAWED") // it may be gone
	}
}
