package nodetest

import (
	"net"
	"testing"
)

func TestEitherProtocolKeepsAPortInUse(t *testing.T) {
	const anyPort = "127.0.0.1:0"
	listener, err := net.Listen("tcp", anyPort)
	must(t, err)
	defer listener.Close()
	socket, err := net.ListenPacket("udp", anyPort)
	must(t, err)
	defer socket.Close()
	for addr, want := range map[string]bool{listener.Addr().String(): true, socket.LocalAddr().String(): true, anyPort: false} {
		if got := portInUse(addr); got != want {
			t.Errorf("%s is in use: %v", addr, got)
		}
	}
}
