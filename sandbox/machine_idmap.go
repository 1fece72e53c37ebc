package sandbox

import (
	"cmp"
	"fmt"
	"slices"
	"syscall"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// A sandbox normally runs under an ID of the runtime's range, and ID-mapped mounts
// translate the owners of its grants. NFS and FUSE see only a process's real IDs, so a
// sandbox with a Mount.HostUser runs under that account instead.

// MaxHostUsers keeps the launcher's ID maps within the page that the kernel accepts.
const MaxHostUsers = 64

// MaxAccountRanges does the same for each of Config.AccountUIDs and AccountGIDs.
const MaxAccountRanges = 16

// IDRange is the host's user or group IDs from First to Last.
type IDRange struct{ First, Last uint32 }

func (r IDRange) size() int { return int(r.Last-r.First) + 1 }

// idMap is the user or group IDs of the launcher's namespace: the range, then the extra ones.
type idMap struct {
	base, count int
	extra       []IDRange // ascending and disjoint
	shared      bool      // the IDs from layout.SharedIDOffset up are there too, unchanged
}

// idMaps returns the maps for a configuration whose range has been checked.
func idMaps(cfg Config) (users, groups idMap, err error) {
	if len(cfg.HostUsers) > MaxHostUsers {
		return users, groups, fmt.Errorf("%d host users, at most %d", len(cfg.HostUsers), MaxHostUsers)
	}
	if n := max(len(cfg.AccountUIDs), len(cfg.AccountGIDs)); n > MaxAccountRanges {
		return users, groups, fmt.Errorf("%d ranges of accounts, at most %d", n, MaxAccountRanges)
	}
	uids, gids := slices.Clone(cfg.AccountUIDs), slices.Clone(cfg.AccountGIDs)
	for _, u := range cfg.HostUsers {
		uids = append(uids, IDRange{u.UID, u.UID})
		gids = append(gids, IDRange{u.GID, u.GID})
	}
	if users, err = newIDMap(cfg, uids); err != nil {
		return users, groups, fmt.Errorf("host user %w", err)
	}
	if groups, err = newIDMap(cfg, gids); err != nil {
		return users, groups, fmt.Errorf("host group %w", err)
	}
	groups.shared = hasSharedIDs() && cfg.UIDBase+cfg.UIDCount <= layout.SharedIDOffset
	return users, groups, nil
}

func newIDMap(cfg Config, extra []IDRange) (idMap, error) {
	m := idMap{base: cfg.UIDBase, count: cfg.UIDCount}
	slices.SortFunc(extra, func(a, b IDRange) int { return cmp.Compare(a.First, b.First) })
	for _, r := range extra {
		switch last := len(m.extra) - 1; {
		case r.First == 0 || r.First > r.Last || r.Last > maxUserID:
			return m, fmt.Errorf("%d: want an ID from 1 to %d", r.First, maxUserID)
		case int(r.Last) >= m.base && int(r.First) < m.base+m.count:
			return m, fmt.Errorf("%d is in the range of the sandboxes' own IDs", max(int(r.First), m.base))
		case last >= 0 && r.First <= m.extra[last].Last:
			m.extra[last].Last = max(m.extra[last].Last, r.Last)
		default:
			m.extra = append(m.extra, r)
		}
	}
	return m, nil
}

// inside returns an extra ID as the launcher sees it.
func (m idMap) inside(id uint32) (int, bool) {
	next := m.count
	for _, r := range m.extra {
		if r.First <= id && id <= r.Last {
			return next + int(id-r.First), true
		}
		next += r.size()
	}
	return 0, false
}

func (m idMap) mappings() []syscall.SysProcIDMap {
	list := []syscall.SysProcIDMap{{ContainerID: 0, HostID: m.base, Size: m.count}}
	next := m.count
	for _, r := range m.extra {
		list = append(list, syscall.SysProcIDMap{ContainerID: next, HostID: int(r.First), Size: r.size()})
		next += r.size()
	}
	if m.shared {
		list = append(list, syscall.SysProcIDMap{ContainerID: layout.SharedIDOffset, HostID: layout.SharedIDOffset, Size: layout.MaxSharedID + 1})
	}
	return list
}

// accountMap returns the uid_map or gid_map of a sandbox whose account has the ID own on the host,
// and shown inside. Those two trade places, and every other extra ID keeps its number, because
// a program cannot copy an ACL that names an unmapped ID. Taking one on would need a capability.
func (m idMap) accountMap(own, shown uint32) (lines string) {
	add := func(as, first, last uint32) {
		if parent, known := m.inside(first); known && first <= last {
			lines += linux.IdRange(as, uint32(parent), IDRange{first, last}.size())
		}
	}
	add(shown, own, own)
	if shown != own {
		add(own, shown, shown)
	}
	for _, r := range m.extra {
		for _, traded := range []uint32{min(own, shown), max(own, shown)} {
			if r.First <= traded && traded <= r.Last {
				add(r.First, r.First, traded-1)
				r.First = traded + 1
			}
		}
		add(r.First, r.First, r.Last)
	}
	return lines
}

// identity is who a sandbox is outside itself.
type identity struct {
	host   User
	groups []uint32          // supplementary, on the host
	inside protocol.TaskUser // in the launcher's namespace
}
