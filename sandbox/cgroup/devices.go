package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Devices is a controller on v1 alone. On v2 a BPF program does its work.
const Devices = "devices"

// claimsAttribute holds a group's claims, one on each line. It outlasts the node's process.
const claimsAttribute = "trusted.holdfast.claims"

// maxClaimsBytes is the most that an extended attribute can hold.
const maxClaimsBytes = 64 << 10

// AnyMinor in a DeviceRule stands for every minor number.
const AnyMinor = -1

// DeviceRule lets a group open a character device.
type DeviceRule struct {
	Major    uint32
	Minor    int64
	ReadOnly bool
}

// DetectDevices finds the v1 hierarchy of Devices. Detect leaves it out, so that only a node
// with devices needs to write there.
func DetectDevices(h Host) (Location, bool) {
	v1, _ := mounts(h.MountInfo)
	for _, m := range v1 {
		if slices.Contains(m.options, Devices) {
			return Location{Controller: Devices, Version: 1, Mount: m.point, Base: m.point}, true
		}
	}
	return Location{}, false
}

// ErrNoDeviceFilter is a machine on which Confine cannot work.
var ErrNoDeviceFilter = errors.New("this machine has cgroup v1 without the devices controller: mount that")

// Confine lets a new group open no other devices than those of the rules, and records its claims.
// It comes before Limit and Procs. The group is never used again.
func (m *Manager) Confine(g *Group, rules []DeviceRule, claims []string) error {
	g.spoilt = true
	counted := g.dirs[slices.IndexFunc(g.dirs, func(d groupDir) bool { return d.has(PIDs) })]
	if err := unix.Setxattr(counted.path, claimsAttribute, []byte(strings.Join(claims, "\n")), 0); err != nil {
		return fmt.Errorf("record the devices of cgroup %s: %w", counted.path, err)
	}
	for _, h := range m.hier {
		if h.rare() && h.controllers[0] == Devices {
			if err := g.enter(h, filepath.Base(counted.path)); err != nil {
				return err
			}
		}
	}
	if i := slices.IndexFunc(g.dirs, func(d groupDir) bool { return d.has(Devices) }); i >= 0 {
		return allowOnlyV1(g.dirs[i].path, rules)
	}
	if i := slices.IndexFunc(g.dirs, func(d groupDir) bool { return d.version == 2 }); i >= 0 {
		return allowOnlyV2(g.dirs[i].path, rules)
	}
	return ErrNoDeviceFilter
}

func allowOnlyV1(dir string, rules []DeviceRule) error {
	if err := write(filepath.Join(dir, "devices.deny"), "a"); err != nil {
		return fmt.Errorf("deny devices: %w", err)
	}
	for _, r := range rules {
		minor, access := strconv.FormatInt(r.Minor, 10), "rw"
		if r.Minor == AnyMinor {
			minor = "*"
		}
		if r.ReadOnly {
			access = "r"
		}
		if err := write(filepath.Join(dir, "devices.allow"), fmt.Sprintf("c %d:%s %s", r.Major, minor, access)); err != nil {
			return fmt.Errorf("allow device %d:%s: %w", r.Major, minor, err)
		}
	}
	return nil
}

// Claims returns those of the groups that have a process, also one that is frozen or dying. It
// includes the groups of the machine's other nodes, dead or alive.
func (m *Manager) Claims() (claims []string, err error) {
	h := m.hier[slices.IndexFunc(m.hier, func(h hierarchy) bool { return slices.Contains(h.controllers, PIDs) })]
	parents := []string{h.dir}
	for _, pattern := range []string{"holdfast-*", "*.slice/*.service/holdfast-*"} {
		found, _ := filepath.Glob(filepath.Join(h.mount, pattern)) // the patterns are valid
		parents = append(parents, found...)
	}
	slices.Sort(parents)
	buffer := make([]byte, maxClaimsBytes)
	for _, parent := range slices.Compact(parents) {
		groups, err := os.ReadDir(parent)
		if err != nil && parent == h.dir {
			return nil, fmt.Errorf("list the cgroups: %w", err)
		}
		for _, group := range groups {
			if !group.IsDir() {
				continue
			}
			more, err := claimsOf(filepath.Join(parent, group.Name()), buffer)
			if err != nil {
				return nil, err
			}
			claims = append(claims, more...)
		}
	}
	return claims, nil
}

// claimsOf goes by pids.current, which counts a process until after it has closed its files.
func claimsOf(group string, buffer []byte) ([]string, error) {
	n, err := unix.Getxattr(group, claimsAttribute, buffer)
	var count []byte
	if err == nil {
		count, err = os.ReadFile(filepath.Join(group, "pids.current"))
	}
	switch {
	case errors.Is(err, unix.ENODATA), errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENODEV): // it has none, or has just gone
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read the devices of cgroup %s: %w", group, err)
	case n == 0 || strings.TrimSpace(string(count)) == "0":
		return nil, nil
	}
	return strings.Split(string(buffer[:n]), "\n"), nil
}
