package sandbox

import (
	"github.com/opencontainers/runtime-spec/specs-go"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
)

// idRanges maps the guest's users, and likewise its groups, to the host's.
func (g *Guest) idRanges() []specs.LinuxIDMapping {
	ranges := []specs.LinuxIDMapping{{HostID: g.hostID(0), Size: guestIDs}}
	if hasSharedIDs() {
		ranges = append(ranges, specs.LinuxIDMapping{ContainerID: guestIDs, HostID: g.hostID(guestIDs), Size: layout.MaxSharedID + 1 - guestIDs})
	}
	return ranges
}

// onHost returns the IDs that a user of the guest has on the host.
func (g *Guest) onHost(u User) User { return User{g.hostID(u.UID), g.hostID(u.GID)} }

func (g *Guest) hostID(id uint32) uint32 {
	if id >= guestIDs {
		return layout.SharedIDOffset + id
	}
	return uint32(g.firstID) + id
}

// tradedIDs returns idRanges as a uid_map or gid_map, in which 0 and id are exchanged.
func (g *Guest) tradedIDs(id uint32) string {
	text := linux.IdRange(0, g.hostID(id), 1)
	if id > 0 {
		text += linux.IdRange(id, g.hostID(0), 1)
	}
	keep := func(first, end uint32) {
		if first < end {
			text += linux.IdRange(first, g.hostID(first), int(end-first))
		}
	}
	for _, r := range g.idRanges() {
		end := r.ContainerID + r.Size
		keep(max(r.ContainerID, 1), min(id, end))
		keep(max(r.ContainerID, id+1), end)
	}
	return text
}
