package transport

import (
	"encoding/binary"
	"syscall"

	"golang.org/x/sys/unix"
)

// enableGRO lets the kernel deliver consecutive datagrams of one sender as one message.
func enableGRO(socket syscall.Conn) {
	raw, err := socket.SyscallConn()
	if err != nil {
		return // quic-go reports it
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_UDP, unix.UDP_GRO, 1) // without it, datagrams come one by one
	})
}

// segmentSize returns the size of the datagrams in a coalesced message, and 0 for any other.
func segmentSize(control []byte) int {
	for len(control) >= unix.SizeofCmsghdr {
		header, data, rest, err := unix.ParseOneSocketControlMessage(control)
		if err != nil {
			break
		}
		if header.Level == unix.IPPROTO_UDP && header.Type == unix.UDP_GRO && len(data) >= 4 {
			return int(binary.NativeEndian.Uint32(data))
		}
		control = rest
	}
	return 0
}
