package transfer

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/node/internal/lib/rpc"
)

const (
	// SwitchAfter is how long a server has before a transfer may leave it for another.
	SwitchAfter = 2 * time.Second
	switchPoll  = 250 * time.Millisecond

	// A transfer leaves a server that is so many times slower than another. It is more
	// reluctant once half of its bytes have moved, because they would move again.
	earlyLag = 4
	lateLag  = 12
	// unfinishedFactor guesses how much longer it would have taken there. The server then gets
	// nothing for sampleLife, even while the others have several transfers each.
	unfinishedFactor = 8
)

var (
	errNoServer = errors.New("no server is known")
	errSilent   = errors.New("the server has not responded")
	errLagging  = errors.New("another server is much faster")
)

// Call is a transfer that any of several servers can serve.
type Call struct {
	rpc.Transfer
	Servers []string
	// Verify, if set, can refuse a response. The next server is then asked.
	Verify func() error
}

// Call makes a transfer with the server that should be fastest, and goes on to the others
// if that one fails or falls far behind. The caller holds a turn. An *rpc.Error with
// CodeInvalid, CodeForbidden or CodeNoSpace is final, and CodeNotFound is what every server said.
func (n *Node) Call(ctx context.Context, peers *rpc.Client, c Call) error {
	routes := entry(&n.routes, c.Method, newRoutes)
	untried := slices.Clone(c.Servers)
	if c.Load.Bytes > SmallBytes { // so that workers which begin together choose differently
		rand.Shuffle(len(untried), func(i, j int) { untried[i], untried[j] = untried[j], untried[i] })
	}
	var slow []string // were left, and get all the time that they need if the others fail
	failure := errNoServer
	for len(untried)+len(slow) > 0 {
		from := &untried
		if len(untried) == 0 {
			from = &slow
		}
		server := routes.begin(*from)
		*from = slices.DeleteFunc(*from, func(other string) bool { return other == server })

		t := &try{node: n, routes: routes, server: server, others: untried}
		err := t.run(ctx, peers, c.Transfer)
		if err == nil && c.Verify != nil {
			err = c.Verify()
		}
		switch {
		case err == nil, ctx.Err() != nil, isFinal(codeOf(err)):
			return err
		case errors.Is(err, errSilent), errors.Is(err, errLagging):
			slow = append(slow, server)
		case weight(err) > weight(failure):
			failure = err
		}
	}
	return failure
}

// isFinal reports whether every other server would refuse too.
func isFinal(code rpc.Code) bool {
	return code == rpc.CodeInvalid || code == rpc.CodeForbidden || code == rpc.CodeNoSpace
}

// codeOf returns 0 for an error that no server gave.
func codeOf(err error) rpc.Code {
	if refusal, ok := errors.AsType[*rpc.Error](err); ok {
		return refusal.Code
	}
	return 0
}

// weight orders the failures at several servers by how much they explain.
func weight(err error) int {
	switch code := codeOf(err); {
	case errors.Is(err, errNoServer):
		return 0
	case code == rpc.CodeNotFound:
		return 1
	case code == 0:
		return 2
	}
	return 3
}

// try is a transfer with one server.
type try struct {
	node   *Node
	routes *routes
	server string
	others []string // that it may leave for

	sent, received atomic.Int64
}

func (t *try) moved() int64 { return t.sent.Load() + t.received.Load() }

func (t *try) run(parent context.Context, peers *rpc.Client, transfer rpc.Transfer) error {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, leave := context.WithCancelCause(parent)
	defer leave(nil)
	began := time.Now()
	size := transfer.Load.Bytes
	if len(t.others) > 0 {
		watching.Go(func() { leave(t.awaitReasonToLeave(ctx, began, size)) })
	}
	chunk := chunkOf(ctx)
	transfer.Moved = func(sent, received int) {
		t.node.SentBytes.Add(int64(sent))
		t.sent.Add(int64(sent))
		t.received.Add(int64(received))
		chunk.reach(t.moved())
	}
	err := peers.Transfer(ctx, t.server, transfer)

	switch code := codeOf(err); {
	case err == nil:
		t.routes.end(t.server, sample{began, time.Since(began), t.moved()}, false)
	case errors.Is(err, errLagging):
		t.routes.end(t.server, sample{began, unfinishedFactor * time.Since(began), size}, false)
	default:
		blameless := parent.Err() != nil || isFinal(code) || code == rpc.CodeNotFound
		t.routes.end(t.server, sample{}, !blameless)
	}
	return err
}

// awaitReasonToLeave returns nil once ctx has ended.
func (t *try) awaitReasonToLeave(ctx context.Context, began time.Time, size int64) error {
	for pause := SwitchAfter; ; pause = switchPoll {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
		if t.received.Load() == 0 {
			return errSilent
		}
		tolerated := float64(earlyLag)
		if t.moved() > size/2 {
			tolerated = lateLag
		}
		if t.routes.lag(sample{began, time.Since(began), size}, t.others) > tolerated {
			return errLagging
		}
	}
}
