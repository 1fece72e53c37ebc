package sandbox

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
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
	return awaitThread(func() error {
		if err := (identity{host: a.user(), groups: a.supplementary()}).assume(); err != nil {
			return fmt.Errorf("take on the account %s: %w", a.Name, err)
		}
		return f()
	})
}

// openAccount completes a request for a sandbox with an account, and returns its user namespace.
func (c *cell) openAccount(req *sandboxRequest, spec Spec) (*os.File, error) {
	req.Account = &accountSetup{}
	inside := *cmp.Or(spec.User, &User{taskID, taskID})
	if spec.RootFS == "" && spec.User == nil { // an image has its own accounts
		inside = c.who.host
		req.Account.Passwd, req.Account.Group = spec.Account.etcFiles(c.rt.users, c.rt.groups)
	}
	namespace := &accountRequest{As: req.As}
	namespace.UIDMap = c.rt.users.accountMap(c.who.host.UID, inside.UID)
	namespace.GIDMap = c.rt.groups.accountMap(c.who.host.GID, inside.GID)
	for _, group := range c.who.groups {
		gid, _ := c.rt.groups.inside(group) // identityOf has checked it
		req.Account.Groups = append(req.Account.Groups, uint32(gid))
	}
	fd, _, err := c.l.call(request{Account: namespace}, nil)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "user namespace"), nil
}

// accountNamespace makes the user namespace of a sandbox with an account. An init cannot
// do that itself, because only a process in the parent namespace may map several groups.
func (l *launcher) accountNamespace(req *accountRequest) (int, error) {
	if !req.As.valid() {
		return -1, errors.New("a request for an account's namespace has no account")
	}
	write := func(sock int) ([]string, error) {
		s := l.script(0, thenHold)
		s.do("keep the socket", unix.SYS_DUP3, sock, initSock, unix.O_CLOEXEC)
		s.setIDs(req.As.UID, req.As.GID) // the kernel counts processes and watches for a namespace's creator
		s.do("unshare the user namespace", unix.SYS_UNSHARE, unix.CLONE_NEWUSER)
		s.do("say that it stands", unix.SYS_WRITE, initSock, "x", 1)
		return s.end()
	}
	fd := -1
	err := l.withHolder(0, write, func(proc string) (err error) {
		for _, file := range [][2]string{{"uid_map", req.UIDMap}, {"setgroups", "deny"}, {"gid_map", req.GIDMap}} {
			if err := os.WriteFile(proc+"/"+file[0], []byte(file[1]), 0); err != nil {
				return err
			}
		}
		fd, err = unix.Open(proc+"/ns/user", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return -1, fmt.Errorf("make the user namespace of an account: %w", err)
	}
	return fd, nil
}

// withHolder runs a script in new namespaces, and calls use with its process's directory in /proc.
// The script ends by writing one byte to the socket that write is given.
func (l *launcher) withHolder(flags uint64, write func(sock int) ([]string, error), use func(proc string) error) error {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("make a socket: %w", err)
	}
	defer closeAll(pair[:1])
	var pid, pidfd int
	names, err := write(pair[1])
	if err == nil {
		pid, pidfd, err = l.clone(flags)
	}
	unix.Close(pair[1])
	if err != nil {
		return err
	}
	defer unix.Close(pidfd)
	defer func() { _ = unix.PidfdSendSignal(pidfd, unix.SIGKILL, nil, 0) }()
	b := make([]byte, reportSize+1)
	n, err := unix.Read(pair[0], b)
	if rep, failed := decodeReport(b[:max(n, 0)]); failed {
		return fmt.Errorf("%s: %w", names[rep.Step], unix.Errno(rep.Errno))
	}
	if err != nil || n != 1 {
		return fmt.Errorf("its process died (%d, %v)", n, err)
	}
	return use("/proc/" + strconv.Itoa(pid))
}

// account comes before the grants, whose mount points are looked up with its groups.
func (s *script) account(a *accountSetup) {
	if a == nil {
		return
	}
	var list []byte
	for _, gid := range a.Groups {
		list = binary.NativeEndian.AppendUint32(list, gid)
	}
	s.do("set groups", unix.SYS_SETGROUPS, len(a.Groups), s.bytes(list))
	if a.Passwd != "" {
		s.coverFile("/etc/passwd", a.Passwd)
		s.coverFile("/etc/group", a.Group)
	}
}
