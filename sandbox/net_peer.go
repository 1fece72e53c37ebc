package sandbox

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// portDialer connects to one port of a sandbox.
type portDialer func() (*net.TCPConn, error)

// preferPeer connects from another address than localhost, which many servers trust without a
// password. Only a server that refuses that address, because it listens on loopback alone, gets localhost.
func preferPeer(fromPeer, fromLocalhost portDialer) (*net.TCPConn, error) {
	conn, err := fromPeer()
	if !errors.Is(err, unix.ECONNREFUSED) {
		return conn, err
	}
	local, err := fromLocalhost()
	if err != nil {
		return nil, err
	}
	// A server on all addresses may have started between the two, which a client can provoke by trying often.
	conn, err = fromPeer()
	if errors.Is(err, unix.ECONNREFUSED) {
		return local, nil
	}
	local.Close()
	return conn, err
}
