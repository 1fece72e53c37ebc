package sftpserver

import (
	"errors"
	"io"
	"math"
	"os"
	"strconv"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sys/unix"
)

// The flags of an open request.
const (
	openRead = 1 << iota
	openWrite
	openAppend
	openCreate
	openTruncate
	openExclusive
)

var errNoHandle = errors.New("no such handle")

// file is an open file.
type file struct {
	*os.File
	appends bool
}

func (f file) fd() int { return int(f.Fd()) }

func (f file) writeAt(data []byte, offset uint64) (err error) {
	if f.appends {
		_, err = f.Write(data)
	} else {
		_, err = f.WriteAt(data, int64(offset))
	}
	return err
}

// readAt returns io.EOF only without data.
func (f file) readAt(buffer []byte, offset uint64) ([]byte, error) {
	n, err := f.ReadAt(buffer, int64(offset))
	if n > 0 && err == io.EOF {
		err = nil
	}
	return buffer[:n], err
}

// onFile is for a request that begins with a file's handle.
func onFile(perform func(s *server, f file, rest []byte) reply) handler {
	return decoded(func(s *server, r named) reply {
		f, open := s.files[r.Name]
		if !open {
			return status(errNoHandle)
		}
		return perform(s, f, r.Rest)
	})
}

func (s *server) newHandle() (string, reply) {
	s.handles++
	handle := strconv.Itoa(s.handles)
	return handle, reply{typeHandle, ssh.Marshal(named{Name: handle})}
}

type openRequest struct {
	Path       string
	Flags      uint32
	Attributes []byte `ssh:"rest"`
}

func (s *server) open(r openRequest) reply {
	a, err := parseAttributes(r.Attributes)
	if err != nil {
		return status(err)
	}
	fd, err := unix.Open(r.Path, openFlags(r.Flags), a.permissionsOr(0o666))
	if err != nil {
		return status(err)
	}
	handle, opened := s.newHandle()
	s.files[handle] = file{File: os.NewFile(uintptr(fd), r.Path), appends: r.Flags&openAppend != 0}
	return opened
}

func openFlags(requested uint32) int {
	flags := unix.O_CLOEXEC
	switch requested & (openRead | openWrite) {
	case openRead | openWrite:
		flags |= unix.O_RDWR
	case openWrite:
		flags |= unix.O_WRONLY
	}
	for bit, flag := range map[uint32]int{openAppend: unix.O_APPEND, openCreate: unix.O_CREAT, openTruncate: unix.O_TRUNC, openExclusive: unix.O_EXCL} {
		if requested&bit != 0 {
			flags |= flag
		}
	}
	return flags
}

func (s *server) close(r named) reply {
	if f, open := s.files[r.Name]; open {
		delete(s.files, r.Name)
		return status(f.Close())
	}
	if d, open := s.directories[r.Name]; open {
		delete(s.directories, r.Name)
		return status(d.Close())
	}
	return status(unix.EBADF)
}

func (s *server) closeAll() {
	for _, f := range s.files {
		f.Close()
	}
	for _, d := range s.directories {
		d.Close()
	}
}

func (s *server) read(f file, rest []byte) reply {
	var r struct {
		Offset uint64
		Length uint32
	}
	if ssh.Unmarshal(rest, &r) != nil {
		return status(unix.EINVAL)
	}
	data, err := f.readAt(s.data[:min(r.Length, maxDataBytes)], r.Offset)
	if err != nil {
		return status(err)
	}
	return reply{typeData, ssh.Marshal(struct{ Data []byte }{data})}
}

func (*server) write(f file, rest []byte) reply {
	var r struct {
		Offset uint64
		Data   []byte
	}
	if ssh.Unmarshal(rest, &r) != nil {
		return status(unix.EINVAL)
	}
	return status(f.writeAt(r.Data, r.Offset))
}

func (*server) fsync(f file, _ []byte) reply { return status(f.Sync()) }

func (s *server) copyData(from file, rest []byte) reply {
	var r struct {
		Offset, Length uint64 // a length of 0 means up to the end
		To             string
		ToOffset       uint64
	}
	if ssh.Unmarshal(rest, &r) != nil {
		return status(unix.EINVAL)
	}
	to, open := s.files[r.To]
	if !open {
		return status(errNoHandle)
	}
	if sameFile(from, to) { // the copy might never reach the end
		return status(errors.New("cannot copy a file into itself"))
	}
	length := r.Length
	if length == 0 {
		length = math.MaxUint64
	}
	for copied := uint64(0); copied < length; {
		data, err := from.readAt(s.data[:min(length-copied, maxDataBytes)], r.Offset+copied)
		if err == io.EOF && r.Length == 0 {
			break
		}
		if err == nil {
			err = to.writeAt(data, r.ToOffset+copied)
		}
		if err != nil {
			return status(err)
		}
		copied += uint64(len(data))
	}
	return status(nil)
}

func sameFile(a, b file) bool {
	first, firstErr := a.Stat()
	second, secondErr := b.Stat()
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}
