package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/notify"
)

const (
	// These bound the node's work for one sandbox. Further calls wait.
	brokeredPerSecond, brokeredBurst = 4000, 16000
	// socketCost is how many calls it counts as to open a socket.
	socketCost = 8
)

// ListenerFlags is 0 on a host where tasks cannot list their interfaces.
var ListenerFlags = sync.OnceValue(func() int {
	flags := make(chan int)
	linux.OnThread(func() { flags <- notify.FilterFlags() })
	return <-flags
})

// Task is what a broker needs to know of its sandbox.
type Task struct {
	// Become gives the calling thread the task's user and groups, and no capability.
	Become func() error
	// OpenNetwork returns the sandbox's network namespace, or nil once it has ended.
	OpenNetwork func() *os.File
	LoopbackUp  bool
	HasDevice   bool // besides lo
}

// Broker serves the calls of seccomp.Supervise and its variants for one sandbox, on one goroutine.
// The zero value has no listener, and serves nothing.
type Broker struct {
	task     Task
	listener *notify.Listener
	cancel   context.CancelFunc
	serving  sync.WaitGroup

	called atomic.Bool

	maxSockets atomic.Int64
	refused    atomic.Bool // a socket, at maxSockets
	addressed  bool        // lo has secondLoopback

	aclBytes    int64 // of the long ACLs that it has set
	maxACLBytes atomic.Int64
	refusedACL  atomic.Bool // at maxACLBytes

	creators creators
}

// Listen takes over the listener of a sandbox's seccomp filter.
func (b *Broker) Listen(fd int) { b.listener = notify.NewListener(fd) }

// Limit sets the bounds that follow from the sandbox's memory limit.
func (b *Broker) Limit(memoryBytes int64) {
	b.maxSockets.Store(max(memoryBytes/memoryPerNetlinkSocket, MinNetlinkSockets))
	b.maxACLBytes.Store(memoryBytes / MemoryPerACLByte)
}

// Refusals has a message for each bound that the task has reached.
func (b *Broker) Refusals() (messages []string) {
	if b.refused.Load() {
		messages = append(messages, fmt.Sprintf("it reached the limit of %d netlink sockets, which grows with its memory limit", b.maxSockets.Load()))
	}
	if b.refusedACL.Load() {
		messages = append(messages, ACLLimitMessage)
	}
	return messages
}

// Called reports whether the sandbox has ever made a call.
func (b *Broker) Called() bool { return b.called.Load() }

// Start serves the listener until Stop.
func (b *Broker) Start(task Task) {
	b.task = task
	if b.listener == nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	b.cancel = cancel
	b.serving.Go(func() { b.serve(ctx) })
}

// Stop comes after the death of the sandbox's processes.
func (b *Broker) Stop() {
	if b.cancel != nil {
		b.cancel()
	}
	if b.listener != nil {
		b.listener.Close()
	}
	b.serving.Wait()
}

func (b *Broker) serve(ctx context.Context) {
	limiter := rate.NewLimiter(brokeredPerSecond, brokeredBurst)
	for cost := 0; limiter.WaitN(ctx, cost) == nil; {
		call, err := b.listener.Next()
		cost = 1
		if err != io.EOF {
			b.called.Store(true)
		}
		switch {
		case err == io.EOF:
			return
		case err != nil:
		case call.Number == unix.SYS_SOCKET:
			cost = socketCost
			fd, err := b.giveSocket(call)
			b.listener.Reply(call, fd, err)
		case slices.Contains(linux.ChmodCalls, int(call.Number)):
			cost = chmodCost
			b.listener.Reply(call, 0, b.changeMode(ctx, call))
		case slices.Contains(linux.SetxattrCalls, int(call.Number)):
			if b.needsNoHelp(call) {
				b.listener.Continue(call)
				continue
			}
			cost = aclCost
			b.listener.Reply(call, 0, b.setAttribute(ctx, call))
		case call.Number == unix.SYS_SHMGET:
			b.noteCreator(call)
			b.listener.Continue(call)
		default:
			err := b.resizeBuffer(call)
			if errors.Is(err, unix.EPERM) { // the host lets nobody look into processes, and the size is only a hint
				err = nil
			}
			b.listener.Reply(call, 0, err)
		}
	}
}
