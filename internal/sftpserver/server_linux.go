package sftpserver

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sys/unix"
)

const (
	protocolVersion = 3

	maxPacketBytes = 256 << 10 // clients refuse more
	maxDataBytes   = maxPacketBytes - 1024
	headerBytes    = 5 // a packet's type and ID
	pipeBytes      = 64 << 10
)

// The types of packets.
const (
	typeInit = iota + 1
	typeVersion
	typeOpen
	typeClose
	typeRead
	typeWrite
	typeLstat
	typeFstat
	typeSetstat
	typeFsetstat
	typeOpendir
	typeReaddir
	typeRemove
	typeMkdir
	typeRmdir
	typeRealpath
	typeStat
	typeRename
	typeReadlink
	typeSymlink

	typeStatus        = 101
	typeHandle        = 102
	typeData          = 103
	typeName          = 104
	typeAttrs         = 105
	typeExtended      = 200
	typeExtendedReply = 201
)

var requests = map[byte]handler{
	typeInit:     (*server).version,
	typeOpen:     decoded((*server).open),
	typeClose:    decoded((*server).close),
	typeRead:     onFile((*server).read),
	typeWrite:    onFile((*server).write),
	typeLstat:    decoded((*server).lstat),
	typeFstat:    onFile((*server).fstat),
	typeSetstat:  decoded((*server).setstat),
	typeFsetstat: onFile((*server).fsetstat),
	typeOpendir:  decoded((*server).opendir),
	typeReaddir:  decoded((*server).readdir),
	typeRemove:   decoded((*server).remove),
	typeMkdir:    decoded((*server).mkdir),
	typeRmdir:    decoded((*server).rmdir),
	typeRealpath: decoded((*server).realpath),
	typeStat:     decoded((*server).stat),
	typeRename:   decoded((*server).rename),
	typeReadlink: decoded((*server).readlink),
	typeSymlink:  decoded((*server).symlink),
	typeExtended: decoded((*server).extended),
}

var extensions = map[string]struct {
	version string
	perform handler
}{
	"copy-data":                      {"1", onFile((*server).copyData)},
	"expand-path@openssh.com":        {"1", decoded((*server).expandPath)},
	"fstatvfs@openssh.com":           {"2", onFile((*server).fstatvfs)},
	"fsync@openssh.com":              {"1", onFile((*server).fsync)},
	"hardlink@openssh.com":           {"1", decoded((*server).hardlink)},
	"home-directory":                 {"1", decoded((*server).homeDirectory)},
	"limits@openssh.com":             {"1", (*server).limits},
	"lsetstat@openssh.com":           {"1", decoded((*server).lsetstat)},
	"posix-rename@openssh.com":       {"1", decoded((*server).posixRename)},
	"statvfs@openssh.com":            {"2", decoded((*server).statvfs)},
	"users-groups-by-id@openssh.com": {"1", decoded((*server).namesByID)},
}

type server struct {
	files         map[string]file // by handle
	directories   map[string]*directory
	handles       int    // how many were given out
	data          []byte // of one read
	users, groups func(id uint32) string
	warnings      io.Writer
}

// handler performs a request, given what follows its ID.
type handler func(s *server, body []byte) reply

// reply is a packet without its ID.
type reply struct {
	kind byte
	body []byte
}

// named is a request that begins with a path, a handle or another name.
type named struct {
	Name string
	Rest []byte `ssh:"rest"`
}

func decoded[Request any](perform func(*server, Request) reply) handler {
	return func(s *server, body []byte) reply {
		var r Request
		if ssh.Unmarshal(body, &r) != nil {
			return status(unix.EINVAL)
		}
		return perform(s, r)
	}
}

// Serve performs requests until in ends. warnings gets explanations, because clients show only the code of a status.
func Serve(in io.Reader, out, warnings io.Writer) error {
	s := &server{
		files: map[string]file{}, directories: map[string]*directory{}, data: make([]byte, maxDataBytes),
		users: remembered(userName), groups: remembered(groupName), warnings: warnings,
	}
	defer s.closeAll()
	in = bufio.NewReaderSize(in, pipeBytes)
	buffer := make([]byte, maxPacketBytes)
	for {
		packet, err := readPacket(in, buffer)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read an SFTP request: %w", err)
		}
		id, r := s.perform(packet)
		response := binary.BigEndian.AppendUint32(buffer[:0], uint32(headerBytes+len(r.body)))
		response = binary.BigEndian.AppendUint32(append(response, r.kind), id)
		if _, err := out.Write(append(response, r.body...)); err != nil {
			return fmt.Errorf("write an SFTP response: %w", err)
		}
	}
}

func readPacket(in io.Reader, buffer []byte) ([]byte, error) {
	var length uint32
	if err := binary.Read(in, binary.BigEndian, &length); err != nil {
		return nil, err
	}
	if length < headerBytes || length > maxPacketBytes {
		return nil, fmt.Errorf("it has %d bytes, and must have %d to %d", length, headerBytes, maxPacketBytes)
	}
	_, err := io.ReadFull(in, buffer[:length])
	return buffer[:length], err
}

func (s *server) perform(packet []byte) (id uint32, r reply) {
	id = binary.BigEndian.Uint32(packet[1:])
	if packet[0] == typeInit { // it and its response have a version in place of an ID
		id = protocolVersion
	}
	perform, known := requests[packet[0]]
	if !known {
		return id, status(unix.ENOSYS)
	}
	return id, perform(s, packet[headerBytes:])
}

func (*server) version([]byte) reply {
	r := reply{kind: typeVersion}
	for _, name := range slices.Sorted(maps.Keys(extensions)) {
		r.body = append(r.body, ssh.Marshal(struct{ Name, Version string }{name, extensions[name].version})...)
	}
	return r
}

func (s *server) extended(r named) reply {
	extension, known := extensions[r.Name]
	if !known {
		return status(unix.ENOSYS)
	}
	return extension.perform(s, r.Rest)
}

func (*server) limits([]byte) reply {
	limits := struct{ Packet, Read, Write, Handles uint64 }{Packet: maxPacketBytes, Read: maxDataBytes, Write: maxDataBytes}
	return reply{typeExtendedReply, ssh.Marshal(limits)}
}

// The codes of a status.
const (
	statusOK = iota
	statusEOF
	statusNoSuchFile
	statusPermissionDenied
	statusFailure
	statusBadMessage
	statusUnsupported = 8
)

func status(err error) reply {
	var body struct {
		Code              uint32
		Message, Language string
	}
	if wrapped, ok := errors.AsType[*os.PathError](err); ok {
		err = wrapped.Err
	}
	if err != nil {
		body.Message = err.Error()
	}
	switch err {
	case nil:
		body.Code = statusOK
	case io.EOF:
		body.Code = statusEOF
	case unix.ENOENT, unix.ENOTDIR, unix.EBADF, unix.ELOOP:
		body.Code = statusNoSuchFile
	case unix.EPERM, unix.EACCES:
		body.Code = statusPermissionDenied
	case unix.EINVAL, unix.ENAMETOOLONG:
		body.Code = statusBadMessage
	case unix.ENOSYS:
		body.Code = statusUnsupported
	default:
		body.Code = statusFailure
	}
	return reply{typeStatus, ssh.Marshal(body)}
}
