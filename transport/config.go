package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/quic-go/quic-go"
)

// Config says how a Mux is to be built. NodeID and Certificate are required
// for everything except DialPinned and DialUnverified.
type Config struct {
	// Addr is the UDP address to listen on, as "host:port". Ignored when
	// PacketConn is given.
	Addr string
	// PacketConn, if set, is used instead of a new socket; the Mux closes it.
	// This is the seam for faults: wrap a socket here. A wrapped socket costs
	// GSO and ECN (20 to 35 % more CPU), so leave it nil otherwise.
	//
	// A wrapper loses nothing if it has all methods of a *net.UDPConn, and the method
	// Divert(datagram []byte, from netip.AddrPort) bool. The Mux then sends with WriteMsgUDP,
	// reads from the kernel itself, and skips each datagram for which Divert returns true.
	PacketConn net.PacketConn

	// NodeID is the fingerprint of this node's key. ClusterID is empty on a
	// node that has not joined yet: it joins with DialPinned and then opens a
	// Mux anew.
	NodeID    string
	ClusterID string
	// Certificate returns what this node presents now: leaf, then the CA (a
	// joining node pins the CA's key and has to see it). Asked at every
	// handshake, so that a renewed certificate needs no restart.
	Certificate func() *tls.Certificate
	// PublicCertificate, if set, replaces Certificate for clients and joining nodes.
	PublicCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// Roots returns the CAs of the cluster, or nil while they are unknown.
	Roots func() *x509.CertPool
	// Revoked tells whether a node was removed. nil: nobody is. Called from
	// handshakes: it must be fast and must not call the Mux.
	Revoked func(nodeID string) bool
	// ConfirmWorker, if set, may refuse the connection of a worker that has passed the handshake.
	// It may block. An error that wraps ErrRevoked tells the worker that it was removed.
	ConfirmWorker func(ctx context.Context, nodeID string) error
	// OnEvidence, if set, hears that a peer's process ended. It must not block.
	OnEvidence func(peer string, kind Evidence)
	// OnRejected, if set, hears that an incoming peer's certificate was refused.
	// It must not block.
	OnRejected func(source net.Addr, reason error)
	// ResetSecret (32 bytes, the same after every restart of this node; see
	// pki.ResetSecret) lets peers learn of a restart with their next packet.
	// Empty: they learn it from the idle timeout.
	ResetSecret []byte
	// ServeDialled gives the HandleStream handlers of RPC and Bulk the streams that
	// peers open on connections that this node has dialled. See FromWorker.
	ServeDialled bool

	Now    func() time.Time // nil: time.Now
	Rand   func() float64   // [0, 1), for jitter; nil: math/rand/v2
	Logger hclog.Logger     // nil: none
	Limits Limits           // zero fields take the default
}

// Limits bound what peers can make this node hold. Zero fields take the
// default that is written beside them.
type Limits struct {
	// Idle (2 s) ends a connection that has heard nothing. It bounds how long
	// requests hang on a vanished peer; it is no failure detector.
	Idle time.Duration
	// Outage (90 s, at least Idle) replaces Idle for kept streams: see Stream.Keep. It
	// covers an outage of half as long, because QUIC doubles its pause at each retransmission.
	Outage time.Duration
	// KeepAlive (500 ms): four chances within Idle. Where another keep-alive
	// suffices or no stream waits in silence, it is doubled: see keepAlive.
	KeepAlive time.Duration
	// Handshake (2 s) ends a handshake that hears nothing for this time;
	// quic-go allows twice this in all.
	Handshake time.Duration
	// Dial (4 s) bounds one dial, greeting included.
	Dial time.Duration
	// MaxAge (1 h, with jitter of a quarter) is when a dialled connection is
	// replaced. At twice this age it is closed even if no replacement could
	// be dialled. It bounds how long an old certificate stays in use.
	MaxAge time.Duration
	// Drain (30 s) is how long a replaced connection may finish its streams,
	// after the last kept one.
	Drain time.Duration
	// Upkeep (200 ms) is the rhythm of keep-warm, ageing and expiry: a new
	// leader finds a broken connection at most this old.
	Upkeep time.Duration

	// Streams (512) a peer may have open on one connection. quic-go makes all
	// up to number N, 1.6 KB each, once a stranger sends a byte on stream N; a
	// node's largest need are the outputs that its clients follow on another.
	Streams int64
	// StreamHandlers (7/8 of Streams) of one kind that one connection may run at
	// a time through HandleStream. More are refused: if they waited, outputs that
	// are followed would hold up a snapshot.
	StreamHandlers int

	// Handshakes (512) in progress at a time, for all sources together.
	Handshakes int
	// HandshakesPerSource (a quarter of Handshakes, at least one) from one IP.
	HandshakesPerSource int
	// ClientHandshakes (half of the processors, at least one) of classes without
	// certificates that compute at a time: a herd of clients must not hold up
	// the connections of nodes. One that has waited for a quarter of Handshake
	// (the time) is refused, while its client still listens.
	ClientHandshakes int
	// ClientTurn (100 ms) is how long each may take. It computes for about a
	// millisecond; but a client that offers no usable key share is asked for
	// another one, and may never answer.
	ClientTurn time.Duration
	// PerSource (512) connections without a certificate per source IP. Many
	// clients share one address (NAT, tests).
	PerSource int
	// Anonymous (1,024) connections without a certificate, so that clients
	// cannot take the room of nodes.
	Anonymous int
	// Strangers (128) among them: those that have not shown a token yet either
	// (Stream.Authenticated). Each can make this node hold 2.5 MB. Half of them,
	// at least one, may come from one source.
	Strangers int
	// PerNode (64) accepted connections per peer node: four classes, their
	// replacements, and what a crash left behind for Idle.
	PerNode int
	// Dials (256) in progress at a time.
	Dials int
}

// Receive windows. A connection starts small, because a stranger may fill what
// it is offered, in pieces of 128 bytes that quic-go keeps in buffers of 1.5 KB,
// and grows only once its peer is known: see Mux.allowWindow.
const (
	initialStreamWindow = 64 << 10 // more than QUIC's congestion control sends at first
	initialConnWindow   = 128 << 10
	maxStreamWindow     = 16 << 20 // a snapshot over 100 ms of round trip at 1 Gb/s
	maxConnWindow       = 64 << 20
	maxClientWindow     = 1 << 20 // 50,000 submissions a second over 100 ms
	// messageStreams are unidirectional: gossip's messages, read one by one.
	messageStreams = 64
	// dialledStreams bounds what the accepting side may open towards the
	// dialler; the protocols above open towards the acceptor, except with ServeDialled.
	dialledStreams = 64
	greetStreams   = 16
	connIDBytes    = 8 // quic-go's 4 collide too early with thousands of connections
	resetKeyBytes  = 32
)

func def[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
}

func (l *Limits) fill() {
	def(&l.Idle, 2*time.Second)
	def(&l.Outage, max(90*time.Second, l.Idle))
	def(&l.KeepAlive, 500*time.Millisecond)
	def(&l.Handshake, 2*time.Second)
	def(&l.Dial, 4*time.Second)
	def(&l.MaxAge, time.Hour)
	def(&l.Drain, 30*time.Second)
	def(&l.Upkeep, 200*time.Millisecond)
	def(&l.Streams, 512)
	def(&l.StreamHandlers, max(1, int(l.Streams)/8*7))
	def(&l.Handshakes, 512)
	def(&l.HandshakesPerSource, max(1, l.Handshakes/4))
	def(&l.ClientHandshakes, max(1, runtime.GOMAXPROCS(0)/2))
	def(&l.ClientTurn, 100*time.Millisecond)
	def(&l.PerSource, 512)
	def(&l.Anonymous, 1024)
	def(&l.Strangers, 128)
	def(&l.PerNode, 64)
	def(&l.Dials, 256)
}

func (c *Config) fill() error {
	if c.Addr == "" && c.PacketConn == nil {
		return errors.New("transport: neither an address nor a socket to listen on")
	}
	if n := len(c.ResetSecret); n != 0 && n != resetKeyBytes {
		return fmt.Errorf("transport: reset secret of %d bytes, want %d", n, resetKeyBytes)
	}
	if c.Certificate == nil {
		c.Certificate = func() *tls.Certificate { return nil }
	}
	if c.Roots == nil {
		c.Roots = func() *x509.CertPool { return nil }
	}
	if c.Revoked == nil {
		c.Revoked = func(string) bool { return false }
	}
	if c.OnEvidence == nil {
		c.OnEvidence = func(string, Evidence) {}
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Rand == nil {
		c.Rand = rand.Float64
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	c.Limits.fill()
	return nil
}

// keepAlive is a connection's period. The dialler sets the pace. A silent Raft or
// gossip connection is only a spare, which is dialled again if it ends.
func (m *Mux) keepAlive(class Class, dialler bool) time.Duration {
	period := m.cfg.Limits.KeepAlive
	if !dialler || class == Raft || class == Gossip {
		period *= 2
	}
	return min(period, m.cfg.Limits.Idle/2)
}

// quicConfig takes class 0 for the listener, which serves all classes.
func (m *Mux) quicConfig(class Class, dialler bool) *quic.Config {
	l := &m.cfg.Limits
	qc := &quic.Config{
		// One version: nothing to negotiate, nothing to downgrade.
		Versions:                       []quic.Version{quic.Version1},
		HandshakeIdleTimeout:           l.Handshake,
		MaxIdleTimeout:                 l.Outage, // see silence.go
		KeepAlivePeriod:                m.keepAlive(class, dialler),
		InitialStreamReceiveWindow:     initialStreamWindow,
		MaxStreamReceiveWindow:         maxStreamWindow,
		InitialConnectionReceiveWindow: initialConnWindow,
		MaxConnectionReceiveWindow:     maxConnWindow,
		AllowConnectionWindowIncrease:  m.allowWindow,
		MaxIncomingStreams:             l.Streams,
		MaxIncomingUniStreams:          messageStreams,
		EnableDatagrams:                true,
		// QUIC's minimum fits an MTU of 1280. quic-go never lowers a size that it has
		// discovered, and small keep-alives would keep the stuck connection open.
		InitialPacketSize:       1200,
		DisablePathMTUDiscovery: true,
	}
	if dialler {
		qc.MaxIncomingStreams, qc.MaxIncomingUniStreams = dialledStreams, greetStreams
		// Dialled peers are authenticated by the handshake.
		qc.AllowConnectionWindowIncrease = nil
	}
	if dialler && class != Bulk {
		qc.MaxIdleTimeout = l.Idle
	}
	return qc
}
