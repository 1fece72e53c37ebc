package transport

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

func listenOnLoopback(t *testing.T) *net.UDPConn {
	t.Helper()
	socket, err := listenUDP("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	return socket
}

// sendSegments sends datagrams in one call, so that they arrive coalesced. Only the last may be shorter.
func sendSegments(t *testing.T, from *net.UDPConn, to net.Addr, datagrams [][]byte) {
	t.Helper()
	header := unix.Cmsghdr{Level: unix.IPPROTO_UDP, Type: unix.UDP_SEGMENT}
	header.SetLen(unix.CmsgLen(2))
	control, err := binary.Append(nil, binary.NativeEndian, header)
	if err != nil {
		t.Fatal(err)
	}
	control = binary.NativeEndian.AppendUint16(control, uint16(len(datagrams[0])))
	if _, _, err := from.WriteMsgUDP(slices.Concat(datagrams...), control, to.(*net.UDPAddr)); err != nil {
		t.Fatal(err)
	}
}

// divertingSocket keeps the datagrams that begin with 'd'.
type divertingSocket struct {
	*net.UDPConn
	from []netip.AddrPort
}

func (s *divertingSocket) Divert(datagram []byte, from netip.AddrPort) bool {
	if !bytes.HasPrefix(datagram, []byte("d")) {
		return false
	}
	s.from = append(s.from, from)
	return true
}

func TestCoalescedDatagramsAreSplitAndFiltered(t *testing.T) {
	socket := &divertingSocket{UDPConn: listenOnLoopback(t)}
	reader := socketForQUIC(socket).(*batchSocket)
	sender := listenOnLoopback(t)
	var want [][]byte
	diverted := 0
	for _, letters := range []string{"abcdefghijklmnopqrst", "dddd", "x", "ydz"} {
		var datagrams [][]byte
		for i, letter := range []byte(letters) {
			size := 1200
			if i == len(letters)-1 {
				size = 77
			}
			datagrams = append(datagrams, bytes.Repeat([]byte{letter}, size))
			if letter == 'd' {
				diverted++
			} else {
				want = append(want, datagrams[i])
			}
		}
		sendSegments(t, sender, socket.LocalAddr(), datagrams)
	}

	_ = socket.SetReadDeadline(time.Now().Add(10 * time.Second))
	var got [][]byte
	for len(got) < len(want) {
		packets := make([]ipv4.Message, 8)
		for i := range packets {
			packets[i] = ipv4.Message{Buffers: [][]byte{make([]byte, 1452)}, OOB: make([]byte, controlBytes)}
		}
		n, err := reader.ReadBatch(packets, 0)
		if n == 0 || err != nil {
			t.Fatalf("after %d datagrams: read %d, %v", len(got), n, err)
		}
		for _, p := range packets[:n] {
			got = append(got, p.Buffers[0][:p.N])
			if p.Addr.String() != sender.LocalAddr().String() {
				t.Errorf("a datagram came from %v", p.Addr)
			}
		}
	}
	if !slices.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("the datagrams differ from those sent: %.1q", got)
	}
	if len(socket.from) != diverted || socket.from[0].String() != sender.LocalAddr().String() {
		t.Errorf("diverted datagrams from %v, want %d", socket.from, diverted)
	}
}

// refusingSocket is a kernel socket whose interface is down.
type refusingSocket struct{ divertingSocket }

func (*refusingSocket) WriteMsgUDP([]byte, []byte, *net.UDPAddr) (int, int, error) {
	return 0, 0, unix.ENETUNREACH
}

func TestSharedSocketToleratesALinkThatIsDown(t *testing.T) {
	socket := socketForQUIC(&refusingSocket{divertingSocket{UDPConn: listenOnLoopback(t)}}).(*batchSocket)
	if n, _, err := socket.WriteMsgUDP([]byte{0x40, 0}, nil, nil); n != 2 || err != nil {
		t.Errorf("a packet of a connection: %d, %v", n, err)
	}
	if _, _, err := socket.WriteMsgUDP([]byte{0xc0, 0}, nil, nil); err == nil {
		t.Error("a packet of a handshake was reported as sent")
	}
}
