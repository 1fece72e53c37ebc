package workcopy

import (
	"fmt"
	"iter"
	"math"
	"syscall"

	"holdfast/internal/units"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/storage/workcopy/copystore"
)

// MinGrowthBytes is what a sandbox may write unchallenged: it must stay possible to delete files.
const MinGrowthBytes = 1 << 20

// SpaceTries is how many attempts look for a node with space before a task stops and says why.
const SpaceTries = 3

// OpenCopy is a copy on disk that a sandbox uses.
type OpenCopy struct {
	Namespace string
	Files     *copystore.Copy
	UsedBytes int64
}

// CountOpen adds a feature's open copies to MeasureDisk. Call it while features are built.
func (s *Service) CountOpen(copies iter.Seq[OpenCopy]) { s.openCopies = append(s.openCopies, copies) }

// CountHeld adds the bytes that something else holds for each namespace. Call it before attempts start.
func (s *Service) CountHeld(held func() map[string]int64) {
	s.heldElsewhere = append(s.heldElsewhere, held)
}

// DiskShares is how the node's disk is divided. It leaves out what can be evicted.
type DiskShares struct {
	Held share.Holdings
	Free int64
}

// Check returns an error if a namespace is over its share.
func (d DiskShares) Check(namespace string) error {
	if d.Held.Headroom(namespace, d.Free) >= 0 {
		return nil
	}
	return fmt.Errorf("the workspaces of namespace %s hold %s, more than its share of its node's disk: delete files or workspaces",
		namespace, units.FormatSize(d.Held[namespace]>>20<<20))
}

// MeasureDisk returns the current shares.
func (s *Service) MeasureDisk() DiskShares {
	d := DiskShares{Held: s.Store.UnsavedBytes(), Free: math.MaxInt64 / 2}
	for namespace, bytes := range s.Store.InputBytes() {
		d.Held[namespace] += bytes
	}
	for _, held := range s.heldElsewhere {
		for namespace, bytes := range held() {
			d.Held[namespace] += bytes
		}
	}
	if usage, ok := s.host.Disk.Measure(); ok {
		d.Free = usage.FreeBytes
	}
	counted := map[string]bool{}
	for _, copies := range s.openCopies {
		for c := range copies {
			d.Held[c.Namespace] += c.UsedBytes
			if layer, bytes := c.Files.BaseLayer(); !counted[layer] {
				counted[layer] = true
				d.Held[c.Namespace] += bytes
			}
		}
	}
	return d
}

// Admission returns the check of a namespace's share.
func (s *Service) Admission(namespace string) copystore.Admission {
	return func(bytes, unwritten int64) error {
		shares := s.MeasureDisk()
		if shares.Held.Headroom(namespace, shares.Free-unwritten) >= bytes {
			return nil
		}
		return fmt.Errorf("%s more would exceed the share of namespace %s of this node's disk: %w", units.FormatSize(bytes), namespace, syscall.ENOSPC)
	}
}

// MakeSpace makes space for more bytes of a namespace's, within its share.
func (s *Service) MakeSpace(namespace string, bytes int64) error {
	if err := s.Admission(namespace)(bytes, 0); err != nil {
		return err
	}
	return s.host.Disk.Ensure(bytes)
}
