package gangnet

import (
	"bytes"
	"context"
	"io"
	"sync"
	"sync/atomic"
)

// earlyBytes bounds the packets that wait for a member's sandbox to start. They can only ask for
// connections, and without them each would be asked for again a second later.
const earlyBytes = 64 << 10

// device is a member's eth0. *sandbox.Interface is one.
type device interface {
	io.ReadWriteCloser
	HasUnacknowledged() bool
}

// member is one on this node.
type member struct {
	rank           int
	arrived        chan struct{} // closed once it has its files
	sent, received atomic.Int64  // bytes
	ended          atomic.Bool   // its command has

	mu       sync.Mutex
	eth0     device // nil until its sandbox is set up
	detach   context.CancelFunc
	early    [][]byte
	earlySum int
}

// setDevice replaces that of a start that has failed.
func (m *member) setDevice(eth0 device, detach context.CancelFunc) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.eth0 != nil {
		m.detach()
	}
	m.eth0, m.detach = eth0, detach
	for _, packet := range m.early {
		m.write(packet)
	}
	m.early = nil
}

func (m *member) deliver(packet []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.eth0 != nil {
		m.write(packet)
	} else if m.earlySum+len(packet) <= earlyBytes {
		m.earlySum += len(packet)
		m.early = append(m.early, bytes.Clone(packet))
	}
}

// write requires mu.
func (m *member) write(packet []byte) {
	m.received.Add(int64(len(packet)))
	_, _ = m.eth0.Write(packet) // then it is lost, as on any network
}

// hasUnacknowledged spares a member that has sent nothing the search of the kernel's sockets.
func (m *member) hasUnacknowledged() bool {
	m.mu.Lock()
	eth0 := m.eth0
	m.mu.Unlock()
	return m.sent.Load() > 0 && eth0.HasUnacknowledged()
}
