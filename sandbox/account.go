package sandbox

import (
	"cmp"
	"fmt"
	"os"
	"slices"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// HostAccount is a person's account on the host, within Config.AccountUIDs and AccountGIDs. A
// sandbox that has one runs under it, and reaches its mounts only as that person could.
// Without a RootFS, it also has the account's IDs and names inside.
type HostAccount struct {
	Name   string
	UID    uint32
	Groups []Group // the first is the primary one
	Home   string
	// Hidden are host directories that every mount shows as empty. They may have links in them.
	Hidden []string
	// Unresponsive are mount points of the host that are known to hang. One that lies
	// below a mount is left out without being touched.
	Unresponsive []string
	// OtherUsers and OtherGroups name the owners of other people's files, in a sandbox without a RootFS.
	// The first name of an ID counts. IDs outside the ranges are left out, and so is the end of a very long list.
	OtherUsers  []NamedUser
	OtherGroups []Group
}

// Group is a group of a HostAccount.
type Group struct {
	Name string // may be empty
	ID   uint32
}

// maxAccountGroups counts the primary group too.
const maxAccountGroups = 1 + 256

func (a *HostAccount) user() User { return User{a.UID, a.Groups[0].ID} }

func (a *HostAccount) supplementary() (ids []uint32) {
	for _, g := range a.Groups[1:] {
		ids = append(ids, g.ID)
	}
	return ids
}

// withAccount checks the spec's account, and gives it to every mount.
func (s Spec) withAccount() (Spec, error) {
	a := s.Account
	if a == nil {
		return s, nil
	}
	if len(a.Groups) == 0 || len(a.Groups) > maxAccountGroups {
		return s, invalid("Account", "%d groups, want 1 to %d", len(a.Groups), maxAccountGroups)
	}
	fields := a.Name + a.Home
	for _, g := range a.Groups {
		fields += g.Name
	}
	if !fitsAField(fields) {
		return s, invalid("Account", "a name or the home has a colon or a control character")
	}
	s.Mounts = slices.Clone(s.Mounts)
	for i := range s.Mounts {
		s.Mounts[i].HostUser = a.user()
		s.Mounts[i].account = a
	}
	return s, nil
}

// call runs f with the account's credentials, or with the node's if a is nil. An NFS
// server gives root no access to a home, and a local file system gives it too much.
func (a *HostAccount) call(f func() error) error {
	if a == nil {
		return f()
	}
	return linux.AwaitThread(func() error {
		if err := (identity{host: a.user(), groups: a.supplementary()}).assume(); err != nil {
			return fmt.Errorf("take on the account %s: %w", a.Name, err)
		}
		return f()
	})
}

// openAccount completes a request for a sandbox with an account, and returns its user namespace.
func (c *cell) openAccount(req *protocol.SandboxRequest, spec Spec) (*os.File, error) {
	req.Account = &protocol.AccountSetup{}
	inside := *cmp.Or(spec.User, &User{layout.TaskID, layout.TaskID})
	if spec.RootFS == "" && spec.User == nil { // an image has its own accounts
		inside = c.who.host
		req.Account.Passwd, req.Account.Group = spec.Account.etcFiles(c.rt.users, c.rt.groups)
	}
	namespace := &protocol.AccountRequest{As: req.As}
	namespace.UIDMap = c.rt.users.accountMap(c.who.host.UID, inside.UID)
	namespace.GIDMap = c.rt.groups.accountMap(c.who.host.GID, inside.GID)
	for _, group := range c.who.groups {
		gid, _ := c.rt.groups.inside(group) // identityOf has checked it
		req.Account.Groups = append(req.Account.Groups, uint32(gid))
	}
	fd, _, err := c.l.call(protocol.Request{Account: namespace}, nil)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "user namespace"), nil
}
