package egress

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/work/links"
)

// A program's write returns long before its bytes arrive. They may be in its own socket, which outlives it, in the
// proxy's two sockets, or on a link. So a task has ended only when its peers have acknowledged them all.

const (
	// stallTimeout is how long the bytes of a task that has exited may stand still.
	stallTimeout = time.Minute
	// drainTimeout is how long data that is on its way may take once its sender is gone. It also bounds
	// the wait for a connection that has not ended, although it has no bytes in sight.
	drainTimeout = 2 * time.Second
	// confirmAfter spares most links a receipt, because their servers close them first.
	confirmAfter = 50 * time.Millisecond
	// confirmTimeout keeps a node that does not respond from delaying the end of a grace.
	confirmTimeout = 5 * time.Second
	// maxNamedHosts keeps a result's message short.
	maxNamedHosts = 3
)

var drainPace = poll.Pace{Min: time.Millisecond, Max: 250 * time.Millisecond}

// senders has the task's connections. Its zero value is ready.
type senders struct {
	exited atomic.Bool // the task has, so nobody reads its connections

	mu   sync.Mutex
	open map[*sender]bool
}

// sender is the outgoing direction of one connection of the task. A nil one records nothing.
type sender struct {
	all *senders // its mu guards the rest

	task     *ownedConn   // nil until it has arrived
	host     string       // "" until it leads somewhere
	upstream *meteredConn // the latest, or nil
	request  bool         // one has been read, and not yet written to its host
	sent     bool         // all that the task sent has been passed on
}

func (s *senders) add() *sender {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[*sender]bool{}
	}
	added := &sender{all: s}
	s.open[added] = true
	return added
}

func (s *senders) copies() (list []sender) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for open := range s.open {
		list = append(list, *open)
	}
	return list
}

func (s *sender) record(change func()) {
	if s == nil {
		return
	}
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	change()
}

func (s *sender) remove()   { s.record(func() { delete(s.all.open, s) }) }
func (s *sender) markSent() { s.record(func() { s.sent = true }) }

func (s *sender) setRequest(host string, unwritten bool) {
	s.record(func() { s.host, s.request = host, unwritten })
}

// leadsTo ignores a connection back into the sandbox.
func (s *sender) leadsTo(conn net.Conn) {
	if upstream, outside := unwrap[*meteredConn](conn); outside {
		s.record(func() { s.host, s.upstream = upstream.host, upstream })
	}
}

func (s *sender) latestUpstream() (upstream *meteredConn) {
	s.record(func() { upstream = s.upstream })
	return upstream
}

// backlog returns the bytes that have yet to reach the host. There are none if the task has reset
// the connection, as a program does that closes it with unread data: a host's kernel drops them too.
func (s *sender) backlog() int64 {
	if s.host == "" || s.task == nil || tcpState(s.task) == unix.BPF_TCP_CLOSE && !s.task.writeClosed.Load() {
		return 0
	}
	bytes := unread(s.task) + undelivered(s.upstream)
	if s.request {
		bytes++ // of unknown size
	}
	return bytes
}

func unread(conn net.Conn) int64 {
	return askSocket(conn, func(fd int) (int, error) { return unix.IoctlGetInt(fd, unix.SIOCINQ) })
}

// isBackedUp reports whether a socket may have stopped its sender. The kernel decides that by the memory of
// the packets, which stays taken until the last byte of each has been read. So a full socket can have few unread bytes.
func isBackedUp(conn net.Conn) bool {
	return askSocket(conn, func(fd int) (int, error) {
		return unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MEMINFO) // its first figure is that memory
	}) >= uploadBuffer
}

func askSocket(conn net.Conn, ask func(fd int) (int, error)) (bytes int64) {
	tcp, ok := unwrap[*net.TCPConn](conn)
	if !ok {
		return 0
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return 0
	}
	_ = socket.Control(func(fd uintptr) { // a closed socket has none
		queued, _ := ask(int(fd))
		bytes = int64(queued)
	})
	return bytes
}

func undelivered(upstream *meteredConn) int64 {
	if upstream == nil || upstream.closed.Load() {
		return 0
	}
	if link := linkOf(upstream); link != nil {
		return link.Undelivered()
	}
	if tcp, ok := unwrap[*net.TCPConn](upstream); ok {
		return links.Unacknowledged(tcp)
	}
	return 0
}

// confirm brings undelivered up to date for a link.
func confirm(ctx context.Context, upstream *meteredConn) error {
	if link := linkOf(upstream); link != nil {
		return link.Confirm(ctx)
	}
	return nil
}

// linkOf returns nil unless there is a connection, and it leads to a service.
func linkOf(upstream *meteredConn) (link *links.Conn) {
	if upstream != nil {
		link, _ = unwrap[*links.Conn](upstream)
	}
	return link
}

// flush keeps a connection of the task, and so keeps it in sight of drain, until its host has all that was written.
func (p *proxy) flush(task *ownedConn) {
	upstream := task.ticket.sender.latestUpstream()
	for began := time.Now(); undelivered(upstream) > 0 && !task.closed.Load(); {
		if drainPace.Sleep(p.ctx, time.Since(began)) != nil {
			return
		}
		if time.Since(began) >= confirmAfter {
			_ = confirm(p.ctx, upstream) // the next round asks again
		}
	}
}

// drain passes on what a task sent before it exited, as its kernel would. It fails the task if some of that is dropped.
func (p *proxy) drain(ctx context.Context, exit *worker.Exit) {
	p.senders.exited.Store(true)
	d := draining{proxy: p, denials: p.meter.totals(), waitedFor: map[string]bool{}, links: map[*links.Conn]string{}, dropped: map[string]string{}}
	if p.attempt.Spec.Runtime != "" {
		d.endKernel()
	}
	d.await(ctx)
	d.noteBrokenLinks(ctx)
	d.noteDenials()
	if len(d.dropped) == 0 {
		return
	}
	var losses []string
	for _, host := range slices.Sorted(maps.Keys(d.dropped))[:min(len(d.dropped), maxNamedHosts)] {
		losses = append(losses, fmt.Sprintf("not all that it sent has reached %s, because %s", host, d.dropped[host]))
	}
	exit.Message = strings.TrimPrefix(exit.Message+"; "+strings.Join(losses, "; "), "; ")
	if exit.Reason == fsm.EndExit && exit.Code == 0 {
		exit.Code = fsm.ExitUnpublished
	}
}

// draining is one call of drain.
type draining struct {
	*proxy
	denials   []fsm.HostTraffic      // at its start
	waitedFor map[string]bool        // the hosts that have had a backlog
	links     map[*links.Conn]string // those that have had one, with their hosts
	dropped   map[string]string      // why, by host
}

// endKernel is for a sandbox whose sockets have ended with it. The end of an open connection will never come,
// and if that had filled the proxy's socket, the rest was in the sandbox's.
func (d *draining) endKernel() {
	for _, s := range d.senders.copies() {
		if s.task == nil || tcpState(s.task) != unix.BPF_TCP_ESTABLISHED {
			continue
		}
		s.task.ticket.sender.markSent()
		if s.host != "" && isBackedUp(s.task) {
			d.dropped[s.host] = "a sandbox on gVisor takes its unsent data with it: let the command wait for a response"
		}
	}
}

func (d *draining) await(ctx context.Context) {
	var last map[string]int64
	var backlogs atomic.Pointer[map[string]int64]
	defer d.attempt.Show(func(s *attempt.Status) {
		if hosts := backlogs.Load(); hosts != nil && len(*hosts) > 0 {
			s.Wait(client.WaitStopping, "", "its command has ended, and what it sent is on its way to "+slices.Min(slices.Collect(maps.Keys(*hosts))))
		}
	})()
	active, began := d.attempt.Active(), time.Now()
	for movedAt := began; ; {
		now, unsent := d.look(ctx, time.Since(began) >= confirmAfter)
		if active.Err() != nil { // that has reset the connections
			d.drop(last, "it was frozen during an outage")
			return
		}
		if !maps.Equal(now, last) {
			movedAt = time.Now()
		}
		last = now
		backlogs.Store(&now)
		stalled := time.Since(movedAt)
		switch {
		case len(now) == 0 && (!unsent || stalled >= drainTimeout):
			return
		case stalled >= d.stallTimeout:
			d.drop(now, fmt.Sprintf("that took nothing for %v after the command had ended: let the command wait for a response", d.stallTimeout))
			return
		case time.Since(began) >= drainTimeout && d.outOfTime():
			d.drop(now, "its timeout or its grace ended first: allow it more time")
			return
		}
		if drainPace.Sleep(ctx, time.Since(began)) != nil {
			return // the worker has killed the attempt, and its result says why
		}
	}
}

// look returns the backlogs by host, and whether any connection may have more.
func (d *draining) look(ctx context.Context, asks bool) (backlogs map[string]int64, unsent bool) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	backlogs = map[string]int64{}
	for _, s := range d.senders.copies() {
		if asks && s.backlog() > 0 {
			_ = confirm(ctx, s.upstream) // without a receipt, the backlog stands still
		}
		if bytes := s.backlog(); bytes > 0 {
			backlogs[s.host] += bytes
			d.waitedFor[s.host] = true
			if link := linkOf(s.upstream); link != nil {
				d.links[link] = s.host
			}
		}
		unsent = unsent || !s.sent
	}
	return backlogs, unsent
}

func (d *draining) drop(backlogs map[string]int64, why string) {
	for host := range backlogs {
		d.dropped[host] = why
	}
}

func (d *draining) noteBrokenLinks(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	for link, host := range d.links {
		if link.WasBroken(ctx) {
			d.dropped[host] = "the link to its node broke"
		}
	}
}

// noteDenials finds the backlogs that a limit or a withdrawn right has ended. A service that ends is a peer that closes.
func (d *draining) noteDenials() {
	for _, now := range d.meter.totals() {
		isOld := slices.ContainsFunc(d.denials, func(old fsm.HostTraffic) bool { return old.Host == now.Host && old.Denied == now.Denied })
		switch {
		case !d.waitedFor[now.Host] || now.Denied == 0 || isOld:
		case now.Reason == client.DeniedServiceEnded:
			delete(d.dropped, now.Host)
		default:
			d.dropped[now.Host] = "that was denied: " + client.HostTraffic(now).Advice()
		}
	}
}
