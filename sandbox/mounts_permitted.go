package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"
)

// stranger stands for a task whose mount maps no owner. Unlike nobody, this reserved ID owns no files.
var stranger = User{UID: 65533, GID: 65533}

// permittedDir is the open Mount.Permitted.
type permittedDir struct {
	fd    int
	owner User
}

// openPermitted refuses a writable source of another owner. The kernel would refuse each write to it.
func openPermitted(m Mount, source unix.Stat_t, field string) (*permittedDir, error) {
	fd, err := openSource(Mount{Source: m.Permitted})
	if err != nil {
		return nil, fmt.Errorf("open %s, which has the grant %s: %w", m.Permitted, m.Source, err)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("inspect %s, which has the grant %s: %w", m.Permitted, m.Source, err)
	}
	ownsSource := st.Uid == source.Uid && st.Gid != 0
	if m.Writable && m.HostUser == (User{}) && !ownsSource {
		unix.Close(fd)
		return nil, invalid(field, "%s belongs to %d:%d, and %s, which is what you may write to, belongs to %d:%d: %s",
			m.Source, source.Uid, source.Gid, m.Permitted, st.Uid, st.Gid, adviseNaming(m))
	}
	return &permittedDir{fd, User{st.Uid, st.Gid}}, nil
}

// checkWay walks from the directory to the source as the user whom the task acts as, if any. The node
// has opened the source as root, which passes the private directories in between.
func (d *permittedDir) checkWay(m Mount, source unix.Stat_t, as User, field string) error {
	way := "./" + strings.TrimPrefix(m.Source, m.Permitted)
	if source.Mode&unix.S_IFMT == unix.S_IFDIR {
		way += "/." // one that the task cannot enter is of no use
	}
	var reached unix.Stat_t
	var wayErr error
	as = cmp.Or(as, stranger)
	walker := &HostAccount{Name: fmt.Sprint(as.UID), UID: as.UID, Groups: []Group{{ID: as.GID}}}
	err := walker.call(func() error {
		var fd int
		fd, wayErr = unix.Openat2(d.fd, way, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS})
		if wayErr == nil {
			defer unix.Close(fd)
			wayErr = unix.Fstat(fd, &reached)
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case errors.Is(wayErr, unix.EACCES):
		return invalid(field, "%s is closed to a task that may mount %s: open it and the directories above it to others, or %s", m.Source, m.Permitted, adviseNaming(m))
	case wayErr != nil:
		return fmt.Errorf("check the way to grant %s: %w", m.Source, wayErr)
	case reached.Dev != source.Dev || reached.Ino != source.Ino:
		return invalid(field, "%s was replaced while it was being mounted: try again", m.Source)
	}
	return nil
}

func adviseNaming(m Mount) string {
	return fmt.Sprintf("ask an admin to name %s itself in a rule of the policy, or in the node's sandbox.paths", m.Source)
}
