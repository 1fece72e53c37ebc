package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
)

// parent returns the group above all attempts in the hierarchy of memory.
func (m *Manager) parent() groupDir {
	h := m.hier[slices.IndexFunc(m.hier, func(h hierarchy) bool { return slices.Contains(h.controllers, Memory) })]
	return groupDir{version: h.version, path: h.dir, controllers: h.controllers}
}

// LimitMemory bounds all attempts together. On v1 their TCP and UDP buffers are
// counted apart, and get the same limit again.
func (m *Manager) LimitMemory(bytes int64) error {
	d := m.parent()
	if d.version == 2 {
		return write(filepath.Join(d.path, "memory.max"), strconv.FormatInt(bytes, 10))
	}
	if err := write(filepath.Join(d.path, limitV1), strconv.FormatInt(bytes, 10)); err != nil {
		return err
	}
	err := write(filepath.Join(d.path, tcpLimit), strconv.FormatInt(min(bytes, SocketBytes()), 10))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("limit socket buffers: %w", err)
	}
	return nil
}

// MemoryBytes returns the sum of both figures of Group.Memory over all attempts.
func (m *Manager) MemoryBytes() int64 {
	stat := m.parent().memoryStat()
	return stat.ResidentBytes + stat.KernelBytes
}
