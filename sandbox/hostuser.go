package sandbox

import (
	"fmt"
	"slices"
	"syscall"
)

// A sandbox normally runs under an ID of the runtime's range, and ID-mapped mounts
// translate the owners of its grants. NFS and FUSE see only a process's real IDs, so a
// sandbox with a Mount.HostUser runs under that account instead.

// MaxHostUsers keeps the launcher's ID maps within the page that the kernel accepts.
const MaxHostUsers = 64

// idMap is the user or group IDs of the launcher's namespace: the range, then the extra ones.
type idMap struct {
	base, count int
	extra       []uint32 // IDs on the host
}

// idMaps returns the maps for a configuration whose range has been checked.
func idMaps(cfg Config) (users, groups idMap, err error) {
	users = idMap{base: cfg.UIDBase, count: cfg.UIDCount}
	groups = users
	if len(cfg.HostUsers) > MaxHostUsers {
		return users, groups, fmt.Errorf("%d host users, at most %d", len(cfg.HostUsers), MaxHostUsers)
	}
	for _, u := range cfg.HostUsers {
		if err := users.add(u.UID); err != nil {
			return users, groups, fmt.Errorf("host user %w", err)
		}
		if err := groups.add(u.GID); err != nil {
			return users, groups, fmt.Errorf("host group %w", err)
		}
	}
	return users, groups, nil
}

func (m *idMap) add(id uint32) error {
	switch {
	case id == 0 || id > maxUserID:
		return fmt.Errorf("%d: want an ID from 1 to %d", id, maxUserID)
	case int(id) >= m.base && int(id) < m.base+m.count:
		return fmt.Errorf("%d is in the range of the sandboxes' own IDs", id)
	case !slices.Contains(m.extra, id):
		m.extra = append(m.extra, id)
	}
	return nil
}

// inside returns an extra ID as the launcher sees it.
func (m idMap) inside(id uint32) (int, bool) {
	i := slices.Index(m.extra, id)
	return m.count + i, i >= 0
}

func (m idMap) mappings() []syscall.SysProcIDMap {
	list := []syscall.SysProcIDMap{{ContainerID: 0, HostID: m.base, Size: m.count}}
	for i, id := range m.extra {
		list = append(list, syscall.SysProcIDMap{ContainerID: m.count + i, HostID: int(id), Size: 1})
	}
	return list
}

// hostUserOf returns the account that some mounts ask for, or the zero User.
func hostUserOf(mounts []Mount) User {
	for _, m := range mounts {
		if m.HostUser != (User{}) {
			return m.HostUser
		}
	}
	return User{}
}

func validHostUsers(mounts []Mount) error {
	first := hostUserOf(mounts)
	for i, m := range mounts {
		if m.HostUser != (User{}) && m.HostUser != first {
			return invalid(fmt.Sprintf("Mounts[%d].Source", i), "%s is shared as host user %d:%d, and another mount as %d:%d: a task has one user, so mount them in separate tasks",
				m.Source, m.HostUser.UID, m.HostUser.GID, first.UID, first.GID)
		}
	}
	return nil
}

// identity is who a sandbox is outside itself.
type identity struct {
	host     User
	uid, gid int // in the launcher's namespace
}

// identityOf returns the identity for a slot of the range, or that of a host user if one is given.
func (r *Runtime) identityOf(slot int, hostUser User) (identity, error) {
	if hostUser == (User{}) {
		id := uint32(r.uidBase + slot)
		return identity{host: User{id, id}, uid: slot, gid: slot}, nil
	}
	uid, knownUser := r.users.inside(hostUser.UID)
	gid, knownGroup := r.groups.inside(hostUser.GID)
	if !knownUser || !knownGroup {
		return identity{}, invalid("Mounts", "host user %d:%d is not in Config.HostUsers", hostUser.UID, hostUser.GID)
	}
	return identity{host: hostUser, uid: uid, gid: gid}, nil
}

// ids returns the user and group, for chown.
func (u User) ids() (uid, gid int) { return int(u.UID), int(u.GID) }
