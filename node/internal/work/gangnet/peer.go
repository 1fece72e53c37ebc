package gangnet

import (
	"bufio"
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"holdfast/internal/poll"
	"holdfast/node/internal/work/links"
)

const (
	// queueBytes of frames wait for a link, and go out with one system call.
	queueBytes = 256 << 10
	// stallTimeout is how long a full queue holds up a member's packets to other nodes. After that, packets
	// for this one are dropped until its link moves again. It is TCP's shortest retransmission timeout.
	stallTimeout = 200 * time.Millisecond

	// A link that is silent for five heartbeats is given up. TCP would take a quarter of an hour.
	heartbeatEvery = 3 * time.Second
	silenceTimeout = 5 * heartbeatEvery

	// tryDirectEvery is how often a node that uses a relayed link tries for a direct one.
	tryDirectEvery = time.Minute
)

// dialPace can be slow, since the node that gets ready last dials at once.
var dialPace = poll.Pace{Min: 20 * time.Millisecond, Max: 5 * time.Second}

// linkKind orders the links to a peer, from the best. Both nodes dial, because one may be behind
// NAT. Each receives on all links, and sends on the best, so they need not agree on one.
type linkKind int

const (
	directDialled linkKind = iota
	directAccepted
	relayedDialled
	relayedAccepted
	linkKinds
)

func kindOf(conn links.GangLink, accepted bool) (kind linkKind) {
	if conn.Relayed {
		kind = relayedDialled
	}
	if accepted {
		kind++
	}
	return kind
}

type link struct {
	links.GangLink
	kind   linkKind
	queued chan struct{} // there may be frames for it
}

// peer is another node of a gang.
type peer struct {
	node     string
	dial     func(ctx context.Context, mayRelay bool) (links.GangLink, error)
	receive  func(packet []byte)
	linked   chan struct{} // closed by the first link
	relinked chan struct{} // a link has come or gone

	mu      sync.Mutex
	links   [linkKinds]*link
	best    *link // nil without any
	relayed bool  // the latest best link was
	failure error // of the latest dial

	queue   []byte
	taken   chan struct{} // closed when the queue is taken; nil while nobody waits for that
	stalled bool
}

func newPeer(node string) *peer {
	return &peer{node: node, linked: make(chan struct{}), relinked: make(chan struct{}, 1)}
}

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// send queues a packet, or drops it if the link has stalled.
func (p *peer) send(packet []byte) {
	for {
		taken := p.tryQueue(packet)
		if taken == nil {
			return
		}
		select {
		case <-taken:
		case <-time.After(stallTimeout):
			p.mu.Lock()
			p.stalled = p.taken == taken
			p.mu.Unlock()
		}
	}
}

// tryQueue returns what to wait for, or nil if the packet is queued or dropped.
func (p *peer) tryQueue(packet []byte) (taken chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue)+lengthBytes+len(packet) <= queueBytes {
		p.queue = appendFrame(p.queue, packet)
		if p.best != nil {
			notify(p.best.queued)
		}
		return nil
	}
	if p.stalled {
		return nil
	}
	if p.taken == nil {
		p.taken = make(chan struct{})
	}
	return p.taken
}

// takeQueue gives the best link the queued frames, in exchange for a buffer.
func (p *peer) takeQueue(l *link, spare []byte) (frames []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l != p.best {
		return spare[:0]
	}
	frames, p.queue = p.queue, spare[:0]
	if p.taken != nil {
		close(p.taken)
	}
	p.taken, p.stalled = nil, false
	return frames
}

// add replaces the link of the same kind, which its dialler has given up. The caller must call run.
func (p *peer) add(conn links.GangLink, accepted bool) *link {
	l := &link{conn, kindOf(conn, accepted), make(chan struct{}, 1)}
	p.mu.Lock()
	defer p.mu.Unlock()
	if old := p.links[l.kind]; old != nil {
		old.Close()
	}
	p.links[l.kind] = l
	p.chooseBest()
	if !isClosed(p.linked) {
		close(p.linked)
	}
	return l
}

func (p *peer) remove(l *link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.links[l.kind] == l {
		p.links[l.kind] = nil
		p.chooseBest()
	}
}

// chooseBest requires mu.
func (p *peer) chooseBest() {
	p.best = nil
	if at := slices.IndexFunc(p.links[:], func(l *link) bool { return l != nil }); at >= 0 {
		p.best, p.relayed = p.links[at], p.links[at].Relayed
		notify(p.best.queued)
	}
	notify(p.relinked)
}

// run carries packets until the link breaks or ctx ends.
func (p *peer) run(ctx context.Context, l *link) {
	var writer sync.WaitGroup
	defer writer.Wait()
	defer p.remove(l)
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	context.AfterFunc(ctx, func() { l.Close() })
	writer.Go(func() {
		defer giveUp()
		p.write(ctx, l)
	})
	silence := time.AfterFunc(silenceTimeout, giveUp)
	defer silence.Stop()
	_ = readFrames(bufio.NewReaderSize(watchedReader{l, silence}, 2*maxFrameBytes), p.receive) // whatever has ended it, it is dialled again
}

// watchedReader restarts a timer whenever it has read something.
type watchedReader struct {
	io.Reader
	silence *time.Timer
}

func (r watchedReader) Read(b []byte) (int, error) {
	defer r.silence.Reset(silenceTimeout)
	return r.Reader.Read(b)
}

func (p *peer) write(ctx context.Context, l *link) {
	heartbeat := time.NewTicker(heartbeatEvery)
	defer heartbeat.Stop()
	var frames []byte
	for {
		select {
		case <-l.queued:
			frames = p.takeQueue(l, frames)
		case <-heartbeat.C:
			frames = appendFrame(frames[:0], nil)
		case <-ctx.Done():
			return
		}
		if len(frames) == 0 {
			continue
		}
		if _, err := l.Write(frames); err != nil {
			return
		}
	}
}

// keepLinked dials while there is no direct link, until ctx ends.
func (p *peer) keepLinked(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		mayRelay := p.awaitNeed(ctx)
		if ctx.Err() != nil {
			return
		}
		if l := p.dialUntilLinked(ctx, mayRelay); l != nil {
			running.Go(func() { p.run(ctx, l) })
		}
		_ = dialPace.Sleep(ctx, 0) // in case each link breaks at once; the next round sees the end of ctx
	}
}

// awaitNeed returns when it is time to dial.
func (p *peer) awaitNeed(ctx context.Context) (mayRelay bool) {
	for {
		var tryDirect <-chan time.Time
		switch direct, relayed := p.has(); {
		case direct:
		case relayed:
			tryDirect = time.After(tryDirectEvery)
		default:
			return true
		}
		select {
		case <-p.relinked:
		case <-tryDirect:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// has leaves out a relayed link that the other node has dialled, since this one may be able to dial directly.
func (p *peer) has() (direct, relayed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.best != nil && !p.best.Relayed, p.links[relayedDialled] != nil
}

// dialUntilLinked returns nil if the links have changed otherwise. Unless it may relay, it tries only once.
func (p *peer) dialUntilLinked(ctx context.Context, mayRelay bool) *link {
	for began := time.Now(); ; {
		conn, err := p.dial(ctx, mayRelay)
		p.mu.Lock()
		p.failure = err
		p.mu.Unlock()
		if err == nil {
			return p.add(conn, false)
		}
		if !mayRelay {
			return nil
		}
		select {
		case <-time.After(dialPace.After(time.Since(began))):
		case <-p.relinked:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

func (p *peer) isRelayed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.relayed
}

func (p *peer) lastFailure() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failure
}
