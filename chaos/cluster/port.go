package cluster

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
	"syscall"
)

const low, high = 20000, 32000

// nextPort begins somewhere else in each process.
var nextPort atomic.Uint32

func init() { nextPort.Store(rand.Uint32N(high - low)) }

// FreeAddr finds a loopback port that is free for UDP and TCP. It looks below
// the range from which the kernel takes ports for outgoing connections, so
// that a busy test cannot lose the port between this look and the node's bind.
// One process is given none twice, for a node that is down has its port still.
func FreeAddr() (string, error) {
	syscall.ForkLock.RLock() // a child that inherited these sockets would keep the port until its exec
	defer syscall.ForkLock.RUnlock()
	for range 200 {
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(low+int(nextPort.Add(1)%(high-low))))
		t, err := net.Listen("tcp4", addr)
		if err != nil {
			continue
		}
		u, err := net.ListenPacket("udp4", addr)
		_ = t.Close()
		if err != nil {
			continue
		}
		_ = u.Close()
		return addr, nil
	}
	return "", fmt.Errorf("no port from %d to %d of 127.0.0.1 is free for both UDP and TCP", low, high)
}
