package sessions

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"holdfast/client"
	"holdfast/node/rpc"
)

const (
	maxRemembered = 128      // changes whose retry is recognized
	maxReplyBytes = 64 << 20 // a full listing with the longest paths fits
)

// operations is the state of what runs inside one attempt of a workspace.
type operations struct {
	processes      processTable
	ports, watches atomic.Int32

	mu     sync.Mutex
	recent []*outcome // oldest first
}

// outcome is that of a request with a Key.
type outcome struct {
	key   string
	done  chan struct{}
	reply any
	err   error
}

// once calls do unless a recent request had the same key. A client that lost the
// response may retry through any server, and only this node sees both requests.
func (o *operations) once(ctx context.Context, key string, do func() (any, error)) (any, error) {
	if key == "" {
		return do()
	}
	o.mu.Lock()
	if i := slices.IndexFunc(o.recent, func(r *outcome) bool { return r.key == key }); i >= 0 {
		first := o.recent[i]
		o.mu.Unlock()
		select {
		case <-first.done:
			return first.reply, first.err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	first := &outcome{key: key, done: make(chan struct{})}
	o.recent = append(o.recent[max(0, len(o.recent)+1-maxRemembered):], first)
	o.mu.Unlock()
	defer close(first.done)
	first.reply, first.err = do()
	return first.reply, first.err
}

// operate performs an operation on a workspace's files, processes or ports.
func (in *target) operate(ctx context.Context, req Request, p *peer) (err error) {
	out := output{peer: p}
	switch req.Op {
	case OpRead:
		err = in.read(req, out)
	case OpWrite:
		err = in.write(req, p)
	case OpWatch:
		return in.watch(ctx, req, out)
	case OpAttach:
		return in.attach(ctx, req, out)
	case OpConnect:
		return in.connect(ctx, req.Port, p)
	default:
		var reply any
		if reply, err = in.ops.once(ctx, req.Key, func() (any, error) { return in.call(ctx, req) }); err == nil {
			err = json.NewEncoder(out).Encode(reply)
		}
	}
	if in.ended() { // its mounts are gone, and its last save may be over
		return errors.New("the workspace stopped during the operation: try again")
	}
	return err
}

// call performs an operation that has a single reply.
func (in *target) call(ctx context.Context, req Request) (any, error) {
	switch req.Op {
	case OpStat:
		return in.stat(req, req.Path)
	case OpList:
		return in.list(req)
	case OpMkdir:
		return in.mkdir(req)
	case OpMove:
		return in.move(ctx, req)
	case OpRemove:
		return in.remove(req)
	case OpStart:
		return in.startProcess(req)
	case OpProcesses:
		return in.ops.processes.list(), nil
	case OpProcess, OpSignal, OpInput:
		return in.controlProcess(ctx, req)
	}
	return nil, errors.New("the workspace's node does not support this: upgrade it")
}

// take counts one more use of a bounded resource, which the caller must give back.
func take(n *atomic.Int32, limit int32, what string) error {
	if n.Add(1) > limit {
		n.Add(-1)
		return rpc.Errorf(rpc.CodeOverloaded, "the workspace has %d %s, the most at one time: close some", limit, what)
	}
	return nil
}

// Call performs a request that has a single reply, and decodes that.
func (s *Session) Call(ctx context.Context, req Request, reply any) error {
	var text []byte
	_, err := s.Run(ctx, req, Streams{Output: func(out client.ExecOutput) error {
		text = append(text, out.Stdout...)
		if len(text) > maxReplyBytes {
			return fmt.Errorf("the node's reply exceeds %d bytes", maxReplyBytes)
		}
		return nil
	}})
	return cmp.Or(err, json.Unmarshal(text, reply))
}
