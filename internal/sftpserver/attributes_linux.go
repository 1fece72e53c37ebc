package sftpserver

import (
	"cmp"
	"fmt"
	"io"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/ssh"
	"golang.org/x/sys/unix"
)

// The flags that say which attributes are present.
const (
	hasSize = 1 << iota
	hasOwner
	hasMode
	hasTimes
)

// attributes has the layout of a message with all four flags.
type attributes struct {
	Flags              uint32
	Size               uint64
	UID, GID, Mode     uint32
	Accessed, Modified uint32
}

func (a attributes) has(flag uint32) bool { return a.Flags&flag != 0 }

func (a attributes) permissionsOr(fallback uint32) uint32 {
	if a.has(hasMode) {
		return a.Mode & 0o7777
	}
	return fallback
}

func parseAttributes(text cryptobyte.String) (a attributes, err error) {
	whole := text.ReadUint32(&a.Flags)
	if whole && a.has(hasSize) {
		whole = text.ReadUint64(&a.Size)
	}
	if whole && a.has(hasOwner) {
		whole = text.ReadUint32(&a.UID) && text.ReadUint32(&a.GID)
	}
	if whole && a.has(hasMode) {
		whole = text.ReadUint32(&a.Mode)
	}
	if whole && a.has(hasTimes) {
		whole = text.ReadUint32(&a.Accessed) && text.ReadUint32(&a.Modified)
	}
	if !whole {
		return a, unix.EINVAL
	}
	return a, nil
}

func marshalAttributes(st *unix.Stat_t) []byte {
	return ssh.Marshal(attributes{
		Flags: hasSize | hasOwner | hasMode | hasTimes, Size: uint64(st.Size), UID: st.Uid, GID: st.Gid, Mode: st.Mode,
		Accessed: uint32(st.Atim.Sec), Modified: uint32(st.Mtim.Sec),
	})
}

func (*server) stat(r named) reply           { return describe(unix.Stat, r.Name) }
func (*server) lstat(r named) reply          { return describe(unix.Lstat, r.Name) }
func (*server) fstat(f file, _ []byte) reply { return describe(unix.Fstat, f.fd()) }

func describe[File any](stat func(File, *unix.Stat_t) error, f File) reply {
	var st unix.Stat_t
	if err := stat(f, &st); err != nil {
		return status(err)
	}
	return reply{typeAttrs, marshalAttributes(&st)}
}

// setters are the system calls that change a file, given its path or its descriptor.
type setters[File any] struct {
	truncate func(File, int64) error
	chmod    func(File, uint32) error
	utimes   func(File, []unix.Timeval) error
	chown    func(File, int, int) error
}

// apply makes every change that it can, and reports the last failure.
func (set setters[File]) apply(f File, encoded []byte, warnings io.Writer) reply {
	a, err := parseAttributes(encoded)
	if err != nil {
		return status(err)
	}
	if a.has(hasSize) {
		err = set.truncate(f, int64(a.Size))
	}
	if a.has(hasMode) {
		refused := set.chmod(f, a.permissionsOr(0))
		if refused == unix.EPERM && a.Mode&(unix.S_ISUID|unix.S_ISGID) != 0 {
			fmt.Fprint(warnings, "holdfast: only a file's owner can set setuid and setgid bits, and only in a workspace with --writable or on gVisor\r\n")
		}
		err = cmp.Or(refused, err)
	}
	if a.has(hasTimes) {
		err = cmp.Or(set.utimes(f, []unix.Timeval{{Sec: int64(a.Accessed)}, {Sec: int64(a.Modified)}}), err)
	}
	if a.has(hasOwner) {
		err = cmp.Or(set.chown(f, int(a.UID), int(a.GID)), err)
	}
	return status(err)
}

func (s *server) setstat(r named) reply {
	return setters[string]{unix.Truncate, unix.Chmod, unix.Utimes, unix.Chown}.apply(r.Name, r.Rest, s.warnings)
}

func (s *server) fsetstat(f file, rest []byte) reply {
	return setters[int]{unix.Ftruncate, unix.Fchmod, unix.Futimes, unix.Fchown}.apply(f.fd(), rest, s.warnings)
}

func (s *server) lsetstat(r named) reply {
	if a, err := parseAttributes(r.Rest); err != nil || a.has(hasSize) {
		return status(unix.EINVAL)
	}
	return setters[string]{chmod: lchmod, utimes: unix.Lutimes, chown: unix.Lchown}.apply(r.Name, r.Rest, s.warnings)
}

// lchmod does without fchmodat2, which needs Linux 6.6.
func lchmod(path string, mode uint32) error {
	var st unix.Stat_t
	if err := unix.Lstat(path, &st); err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT == unix.S_IFLNK {
		return unix.EOPNOTSUPP
	}
	return unix.Chmod(path, mode)
}

func (*server) statvfs(r named) reply           { return describeFileSystem(unix.Statfs, r.Name) }
func (*server) fstatvfs(f file, _ []byte) reply { return describeFileSystem(unix.Fstatfs, f.fd()) }

func describeFileSystem[File any](statfs func(File, *unix.Statfs_t) error, f File) reply {
	var st unix.Statfs_t
	if err := statfs(f, &st); err != nil {
		return status(err)
	}
	return reply{typeExtendedReply, ssh.Marshal(struct {
		BlockBytes, FragmentBytes           uint64
		Blocks, FreeBlocks, AvailableBlocks uint64
		Files, FreeFiles, AvailableFiles    uint64
		ID, Flags, MaxNameBytes             uint64
	}{
		uint64(st.Bsize), uint64(cmp.Or(st.Frsize, st.Bsize)),
		st.Blocks, st.Bfree, st.Bavail,
		st.Files, st.Ffree, st.Ffree,
		uint64(uint32(st.Fsid.Val[0])), uint64(st.Flags & (unix.ST_RDONLY | unix.ST_NOSUID)), uint64(st.Namelen),
	})}
}
