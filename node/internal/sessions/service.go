package sessions

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"holdfast/client"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/workdir"
	"holdfast/node/rpc"
	"holdfast/sandbox"
)

const (
	maxTaskSessions = 32 + maxConnections
	maxNodeSessions = 256 // half of a connection's streams
)

// Service serves sessions for the attempts on this node, and opens them to any node.
type Service struct {
	host *feature.Host

	mu       sync.Mutex
	targets  map[attempt.Ref]*target
	sessions int
}

// Workspace is the life cycle's part in the sessions of one attempt of a workspace.
type Workspace interface {
	// Enter admits a session, unless the workspace is stopping. The session calls leave
	// at its end, and says whether it made a request.
	Enter() (leave func(used bool), ok bool)
	// BeginWrite marks the start of an operation that may change files.
	BeginWrite() (done func())
	// Control performs OpSave, OpStop or OpRelocate.
	Control(ctx context.Context, req Request) (message string, err error)
}

// target is a running attempt that takes sessions.
type target struct {
	*attempt.Attempt
	sandbox   *sandbox.Sandbox
	workspace Workspace // nil for other tasks
	executed  atomic.Bool
	ops       operations
	sessions  int // guarded by Service.mu
}

// Feature is built on every node.
var Feature = feature.DefineEverywhere(func(h *feature.Host) (*Service, error) {
	s := &Service{host: h, targets: map[attempt.Ref]*target{}}
	s.serveLoads()
	h.RPC.HandleStream(method, func(ctx context.Context, _ string, body []byte, conn net.Conn) {
		var ref attempt.Ref
		if rpc.Decode(body, &ref) == nil {
			s.serve(ctx, ref, conn)
		}
	})
	return s, nil
})

// Hook lets a task take further commands. The life cycle calls Accept for workspaces.
func Hook(_ context.Context, a *attempt.Attempt) error {
	if a.Host != nil && a.Spec.Workspace == "" {
		Feature.Of(a.Host).Accept(a, nil)
	}
	return nil
}

// Accept serves an attempt's sessions while its sandbox runs. Call it from a hook.
func (s *Service) Accept(a *attempt.Attempt, w Workspace) {
	a.OnStart(func(sb *sandbox.Sandbox) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.targets[a.Ref()] = &target{Attempt: a, sandbox: sb, workspace: w}
	})
	a.Defer(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.targets, a.Ref())
	})
}

// ReservedMemory returns the memory that the scheduler has reserved for the attempts
// on this node. Durable workspaces reserve next to none.
func (s *Service) ReservedMemory() (bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.targets {
		if !t.Spec.Durable {
			bytes += int64(t.Spec.Shape.MemoryBytes)
		}
	}
	return bytes
}

func (in *target) ended() bool {
	select {
	case <-in.sandbox.Done():
		return true
	default:
		return false
	}
}

var errNotRunning = rpc.Errorf(rpc.CodeUnavailable, "the attempt is not running")

func (s *Service) acquire(ref attempt.Ref) (*target, *rpc.Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.targets[ref]
	if in == nil || in.ended() {
		return nil, errNotRunning
	}
	if in.sessions >= maxTaskSessions || s.sessions >= maxNodeSessions {
		return nil, rpc.Errorf(rpc.CodeOverloaded, "too many commands at once (max %d per task, %d per node): wait for one to finish", maxTaskSessions, maxNodeSessions)
	}
	in.sessions++
	s.sessions++
	return in, nil
}

func (s *Service) release(in *target) {
	s.mu.Lock()
	defer s.mu.Unlock()
	in.sessions--
	s.sessions--
}

// serve is the node's side of a session.
func (s *Service) serve(ctx context.Context, ref attempt.Ref, conn net.Conn) {
	p := &peer{conn: conn, input: make(chan client.ExecInput, inputWindow)}
	defer p.work.Wait()
	defer conn.Close()
	in, refused := s.acquire(ref)
	if refused != nil {
		_ = p.send(frame{Err: refused}) // nobody else to tell
		return
	}
	defer s.release(in)
	var req Request
	if in.workspace != nil {
		leave, ok := in.workspace.Enter()
		if !ok {
			_ = p.send(frame{Err: errNotRunning})
			return
		}
		defer func() { leave(req.Op != 0) }()
	}
	if p.send(frame{Fresh: !in.executed.Load()}) != nil || rpc.ReadFrame(conn, &req) != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.work.Go(func() {
		p.receive(ctx)
		cancel()
	})
	p.work.Go(func() { p.keepAlive(ctx) })
	result, err := in.perform(ctx, req, p)
	if p.send(frame{Output: client.ExecOutput{Result: &result}, Err: in.explain(err)}) == nil {
		<-ctx.Done() // the server closes first: closing during a write would drop the result
	}
}

func (in *target) perform(ctx context.Context, req Request, p *peer) (result client.ExecResult, err error) {
	if in.workspace == nil {
		if req.Op != OpExec {
			return result, errors.New("the task is not a workspace")
		}
		return in.exec(ctx, req, p), nil
	}
	if req.Op == OpSave || req.Op == OpStop || req.Op == OpRelocate {
		result.Message, err = in.workspace.Control(ctx, req)
		return result, err
	}
	done := in.workspace.BeginWrite()
	defer done()
	if req.Op == OpExec {
		return in.exec(ctx, req, p), nil
	}
	return result, in.operate(ctx, req, p)
}

func (in *target) explain(err error) *rpc.Error {
	pathError, _ := errors.AsType[*fs.PathError](err)
	refused, _ := errors.AsType[*rpc.Error](err)
	switch {
	case err == nil || refused != nil:
		return refused
	case pathError != nil && errors.Is(err, fs.ErrNotExist):
		return rpc.Errorf(rpc.CodeNotFound, "the workspace has no file %q", pathError.Path)
	case errors.Is(err, syscall.ENOSPC):
		return rpc.Errorf(rpc.CodeInternal, "no space left: %s", workdir.SizeAdvice(in.Spec))
	}
	return rpc.Errorf(rpc.CodeInternal, "%.1000s", strings.ToValidUTF8(err.Error(), "?"))
}
