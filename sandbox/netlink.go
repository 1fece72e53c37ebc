package sandbox

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"holdfast/sandbox/internal/notify"
)

// Programs list the network interfaces through a netlink socket, whose buffers the kernel charges
// to no cgroup. So a task cannot open one itself. Its filter passes the call to the node, which
// gives it a bounded number of sockets with small buffers, and keeps those from growing.

const (
	// The kernel doubles both. With one message beyond its buffer, a socket holds about 100 KiB.
	netlinkReceiveBytes, netlinkSendBytes = 32 << 10, 4 << 10
	// A task may have one socket for each memoryPerNetlinkSocket of its limit.
	memoryPerNetlinkSocket, minNetlinkSockets = 4 << 20, 8

	// These bound the node's work for one sandbox. Further calls wait.
	brokeredPerSecond, brokeredBurst = 4000, 16000
	// socketCost is how many calls it counts as to open a socket.
	socketCost = 8
)

// secondLoopback is an address of lo. If glibc finds none but 127.0.0.1, it concludes
// that there is no IPv4, and lookups with AI_ADDRCONFIG fail.
var secondLoopback = netip.MustParseAddr("127.0.1.1")

// listenerFlags is 0 on a host where tasks cannot list their interfaces.
var listenerFlags = sync.OnceValue(func() int {
	flags := make(chan int)
	onThread(func() { flags <- notify.FilterFlags() })
	return <-flags
})

// sendListener passes the listener in rFile to the node, and keeps no copy.
func (s *script) sendListener() {
	message, _ := binary.Append(nil, binary.NativeEndian, report{Kind: reportListener}) // it has a fixed size
	vector, _ := binary.Append(nil, binary.NativeEndian, [2]uint64{uint64(s.bytes(message)), uint64(len(message))})
	rights := unix.UnixRights(s.ruleFD)
	header := msghdr{iov: s.bytes(vector), iovlen: 1, control: s.bytes(rights), controllen: uintptr(len(rights))}
	s.do("place the listener", unix.SYS_DUP3, rFile, s.ruleFD, unix.O_CLOEXEC)
	s.do("send the listener", unix.SYS_SENDMSG, initSock, s.bytes(unsafe.Slice((*byte)(unsafe.Pointer(&header)), unsafe.Sizeof(header))), 0)
	s.do("close the listener", unix.SYS_CLOSE, rFile)
	s.do("close the listener", unix.SYS_CLOSE, s.ruleFD)
}

// brokeredTask is what a broker needs to know of its sandbox.
type brokeredTask struct {
	// Become gives the calling thread the task's user and groups, and no capability.
	Become func() error
	// OpenNetwork returns the sandbox's network namespace, or nil once it has ended.
	OpenNetwork func() *os.File
	LoopbackUp  bool
}

// broker serves the calls of seccomp.Supervise and its variants for one sandbox, on one goroutine.
// The zero value has no listener, and serves nothing.
type broker struct {
	task     brokeredTask
	listener *notify.Listener
	cancel   context.CancelFunc
	serving  sync.WaitGroup

	maxSockets atomic.Int64
	refused    atomic.Bool // a socket, at maxSockets
	addressed  bool        // lo has secondLoopback

	aclBytes    int64 // of the long ACLs that it has set
	maxACLBytes atomic.Int64
	refusedACL  atomic.Bool // at maxACLBytes
}

// listen takes over the listener of a sandbox's seccomp filter.
func (b *broker) listen(fd int) { b.listener = notify.NewListener(fd) }

// limit sets the bounds that follow from the sandbox's memory limit.
func (b *broker) limit(memoryBytes int64) {
	b.maxSockets.Store(max(memoryBytes/memoryPerNetlinkSocket, minNetlinkSockets))
	b.maxACLBytes.Store(memoryBytes / memoryPerACLByte)
}

// refusals has a message for each bound that the task has reached.
func (b *broker) refusals() (messages []string) {
	if b.refused.Load() {
		messages = append(messages, fmt.Sprintf("it reached the limit of %d netlink sockets, which grows with its memory limit", b.maxSockets.Load()))
	}
	if b.refusedACL.Load() {
		messages = append(messages, aclLimitMessage)
	}
	return messages
}

// start serves the listener until stop.
func (b *broker) start(task brokeredTask) {
	b.task = task
	if b.listener == nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	b.cancel = cancel
	b.serving.Go(func() { b.serve(ctx) })
}

// stop comes after the death of the sandbox's processes.
func (b *broker) stop() {
	if b.cancel != nil {
		b.cancel()
	}
	if b.listener != nil {
		b.listener.Close()
	}
	b.serving.Wait()
}

func (b *broker) serve(ctx context.Context) {
	limiter := rate.NewLimiter(brokeredPerSecond, brokeredBurst)
	for cost := 0; limiter.WaitN(ctx, cost) == nil; {
		call, err := b.listener.Next()
		cost = 1
		switch {
		case err == io.EOF:
			return
		case err != nil:
		case call.Number == unix.SYS_SOCKET:
			cost = socketCost
			fd, err := b.giveSocket(call)
			b.listener.Reply(call, fd, err)
		case slices.Contains(chmodCalls, int(call.Number)):
			cost = chmodCost
			b.listener.Reply(call, 0, b.changeMode(ctx, call))
		case slices.Contains(setxattrCalls, int(call.Number)):
			cost = aclCost
			b.listener.Reply(call, 0, b.setLongACL(ctx, call))
		default:
			err := b.resizeBuffer(call)
			if errors.Is(err, unix.EPERM) { // the host lets nobody look into processes, and the size is only a hint
				err = nil
			}
			b.listener.Reply(call, 0, err)
		}
	}
}

// giveSocket returns the socket's number in the caller. That the node has opened it
// lends the task no rights: the kernel also checks the sender of each request.
func (b *broker) giveSocket(call notify.Call) (int, error) {
	ns := b.task.OpenNetwork()
	if ns == nil {
		return 0, unix.EOPNOTSUPP
	}
	defer ns.Close()
	var socket int
	err := inNetwork(ns, func() error {
		open, err := countNetlinkSockets()
		if err != nil {
			return err
		}
		if open >= b.maxSockets.Load() {
			b.refused.Store(true)
			return unix.ENOBUFS
		}
		if !b.addressed && b.task.LoopbackUp {
			lo := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}
			b.addressed = netlink.AddrReplace(lo, &netlink.Addr{IPNet: onLink(secondLoopback, 32)}) == nil
		}
		socket, err = unix.Socket(unix.AF_NETLINK, int(int32(call.Args[1])), unix.NETLINK_ROUTE)
		return err
	})
	if err != nil {
		return 0, err
	}
	defer unix.Close(socket)
	err = cmp.Or(
		unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_RCVBUF, netlinkReceiveBytes),
		unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_SNDBUF, netlinkSendBytes),
	)
	if err != nil {
		return 0, err
	}
	return b.listener.Give(call, socket)
}

// countNetlinkSockets counts those of this thread's network namespace, whoever holds them.
func countNetlinkSockets() (int64, error) {
	table, err := os.ReadFile("/proc/thread-self/net/protocols")
	if err != nil {
		return 0, err
	}
	_, row, _ := strings.Cut(string(table), "\nNETLINK ")
	var size, sockets int64
	_, err = fmt.Sscan(row, &size, &sockets)
	return sockets, err
}

// resizeBuffer makes a call of setsockopt, which has no effect on a netlink socket. It cannot let the
// caller go on instead, because another thread could have replaced the descriptor by then.
func (b *broker) resizeBuffer(call notify.Call) error {
	const socketArg, optionArg, valueArg, lengthArg = 0, 2, 3, 4
	if int32(call.Args[lengthArg]) < unix.SizeofInt {
		return unix.EINVAL
	}
	size, err := b.listener.Int(call, valueArg)
	if err != nil {
		return err
	}
	socket, err := b.listener.Descriptor(call, socketArg)
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	family, err := unix.GetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_DOMAIN)
	if err != nil || family == unix.AF_NETLINK {
		return err
	}
	return unix.SetsockoptInt(socket, unix.SOL_SOCKET, int(int32(call.Args[optionArg])), size)
}
