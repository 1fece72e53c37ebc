package sftpserver

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"slices"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sys/unix"
)

const (
	// entriesPerReply of the longest names fit into a packet.
	entriesPerReply = 256
	// recent is the age up to which ls shows a file's time of day instead of its year.
	recent = 182 * 24 * time.Hour
)

// directory is an open directory.
type directory struct {
	*os.File
	dots []string // "." and "..", which package os leaves out, until they are sent
}

type entry struct {
	Name, Line string
	Attributes []byte `ssh:"rest"`
}

func names(entries ...entry) reply {
	body := binary.BigEndian.AppendUint32(nil, uint32(len(entries)))
	for _, e := range entries {
		body = append(body, ssh.Marshal(e)...)
	}
	return reply{typeName, body}
}

func oneName(name string, err error) reply {
	if err != nil {
		return status(err)
	}
	noAttributes := make([]byte, 4)
	return names(entry{name, name, noAttributes})
}

func (s *server) opendir(r named) reply {
	f, err := os.OpenFile(r.Name, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return status(err)
	}
	handle, opened := s.newHandle()
	s.directories[handle] = &directory{File: f, dots: []string{".", ".."}}
	return opened
}

func (s *server) readdir(r named) reply {
	d, open := s.directories[r.Name]
	if !open {
		return status(errNoHandle)
	}
	var entries []entry
	for len(entries) == 0 {
		found, err := d.Readdirnames(entriesPerReply)
		onlyDots := err == io.EOF && d.dots != nil
		if err != nil && !onlyDots {
			return status(err)
		}
		for _, name := range append(d.dots, found...) {
			var st unix.Stat_t
			if unix.Fstatat(int(d.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil { // it may be gone
				entries = append(entries, entry{name, s.line(name, &st), marshalAttributes(&st)})
			}
		}
		d.dots = nil
	}
	return names(entries...)
}

// line describes a file as ls -l does. Some clients parse it.
func (s *server) line(name string, st *unix.Stat_t) string {
	modified := time.Unix(st.Mtim.Unix())
	layout := "Jan _2  2006"
	if age := time.Since(modified); age >= 0 && age < recent {
		layout = "Jan _2 15:04"
	}
	owner := cmp.Or(s.users(st.Uid), fmt.Sprint(st.Uid))
	group := cmp.Or(s.groups(st.Gid), fmt.Sprint(st.Gid))
	return fmt.Sprintf("%s  %3d %-8s %-8s %8d %s %s", modeText(st.Mode), st.Nlink, owner, group, st.Size, modified.Format(layout), name)
}

var typeLetters = map[uint32]byte{unix.S_IFDIR: 'd', unix.S_IFLNK: 'l', unix.S_IFIFO: 'p', unix.S_IFSOCK: 's', unix.S_IFCHR: 'c', unix.S_IFBLK: 'b'}

func modeText(mode uint32) string {
	text := []byte(fs.FileMode(mode).Perm().String())
	text[0] = cmp.Or(typeLetters[mode&unix.S_IFMT], '-')
	for i, special := range []uint32{unix.S_ISUID, unix.S_ISGID, unix.S_ISVTX} {
		execute := &text[3*(i+1)]
		switch {
		case mode&special == 0:
		case *execute == 'x':
			*execute = "sst"[i]
		default:
			*execute = "SST"[i]
		}
	}
	return string(text)
}

// usersAndGroups has two lists: of IDs in a request, and of names in its reply.
type usersAndGroups struct{ Users, Groups []byte }

func (s *server) namesByID(r usersAndGroups) reply {
	if len(r.Users)%4 != 0 || len(r.Groups)%4 != 0 {
		return status(unix.EINVAL)
	}
	list := func(ids []byte, nameOf func(uint32) string) (found []byte) {
		for id := range slices.Chunk(ids, 4) {
			found = append(found, ssh.Marshal(named{Name: nameOf(binary.BigEndian.Uint32(id))})...)
		}
		return found
	}
	return reply{typeExtendedReply, ssh.Marshal(usersAndGroups{list(r.Users, s.users), list(r.Groups, s.groups)})}
}

func userName(id uint32) string {
	if found, err := user.LookupId(fmt.Sprint(id)); err == nil {
		return found.Username
	}
	return ""
}

func groupName(id uint32) string {
	if found, err := user.LookupGroupId(fmt.Sprint(id)); err == nil {
		return found.Name
	}
	return ""
}

// remembered spares a listing one search of /etc/passwd for each file.
func remembered(nameOf func(uint32) string) func(uint32) string {
	known := map[uint32]string{}
	return func(id uint32) string {
		if _, ok := known[id]; !ok {
			known[id] = nameOf(id)
		}
		return known[id]
	}
}
