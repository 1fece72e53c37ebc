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
	"time"

	"golang.org/x/sync/semaphore"

	"holdfast/client"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/workdir"
	"holdfast/sandbox"
)

// Service serves sessions for the attempts on this node, and opens them to any node.
type Service struct {
	host  *feature.Host
	pools *pools

	mu       sync.Mutex
	targets  map[attempt.Ref]*target
	starting map[attempt.Ref]chan struct{} // workspaces and Slurm jobs; closed when the sandbox runs or the attempt ends
}

// Workspace is the life cycle's part in the sessions of one attempt of a workspace.
type Workspace interface {
	// Enter admits a session, unless the workspace is stopping. The session calls leave
	// at its end, and says whether it made a request.
	Enter() (leave func(used bool), ok bool)
	// Closing reports whether Enter refuses sessions.
	Closing() bool
	// BeginWrite marks the start of an operation that may change files.
	BeginWrite() (done func())
	// BeginChange marks the start of one that does so by itself, or starts a process.
	// After an error, the operation must not happen.
	BeginChange(ctx context.Context) (done func(), err error)
	// BeginCall marks the start of an operation that a sleep would cut off.
	BeginCall() (done func())
	// CommandStarted follows the start of a process with OneCommandTag.
	CommandStarted()
	// Control performs OpSave, OpStop or OpRelocate.
	Control(ctx context.Context, req Request) (client.ExecResult, error)
}

// target is a running attempt that takes sessions.
type target struct {
	*attempt.Attempt
	*resources
	sandbox   sandbox.Instance // nil in an agent
	done      <-chan struct{}  // of sandbox
	workspace Workspace        // nil for other tasks
	ending    sandbox.Ending   // in an agent, for the command of RunAlone
	startedAt time.Time
	executed  atomic.Bool
	relayed   relayedLinks
	now       func() time.Time

	// One of these is set.
	machine machine
	agent   sandbox.Agent
}

// resources are what the sessions of one sandbox share.
type resources struct {
	pools           *pools
	commands, ports *semaphore.Weighted
	forwarded       *semaphore.Weighted // the part of ports that is not kept for previews
	hungUp          *semaphore.Weighted // commands of SSH sessions whose callers have left
	watches         atomic.Int32
	processes       *processTable
	retries         retries
	links           links
	resumables      resumables
	makingDirs      sync.Mutex   // keeps uploads from a new directory that is still root's
	editing         sync.Mutex   // held by writeIfUnchanged
	buildStep       sync.Mutex   // held while one runs
	knownWorkDir    atomic.Value // the path that makeWorkDir has found or created
}

func newResources(p *pools, namespace string) *resources {
	return &resources{
		pools: p, processes: newProcessTable(p.processMemory, namespace),
		links:    links{all: map[string]*link{}},
		commands: semaphore.NewWeighted(maxCommands), hungUp: semaphore.NewWeighted(maxRunning),
		ports: semaphore.NewWeighted(p.maxConnections), forwarded: semaphore.NewWeighted(p.maxForwarded),
	}
}

// Feature is built on every node.
var Feature = feature.DefineEverywhere(func(h *feature.Host) (*Service, error) {
	s := &Service{host: h, pools: newPools(h.MemoryBytes), targets: map[attempt.Ref]*target{}, starting: map[attempt.Ref]chan struct{}{}}
	s.serveLoads()
	h.RPC.HandleStream(method, func(ctx context.Context, _ string, body []byte, conn net.Conn) {
		var o opening
		if rpc.Decode(body, &o) == nil {
			s.serve(ctx, o, conn)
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
	a.OnStart(func(sb sandbox.Instance) {
		in := &target{Attempt: a, sandbox: sb, done: sb.Done(), workspace: w, now: a.Host.Now, startedAt: time.Now()}
		in.resources = newResources(s.pools, in.namespace())
		if host, direct := sb.(sandbox.Host); direct {
			in.machine = hostMachine{host}
		} else {
			in.agent = sb.(sandbox.Agent)
		}
		if a.Memory != nil {
			go in.disownLinks() // it ends within tellTimeout
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.targets[a.Ref()] = in
		s.endStart(a.Ref())
	})
	a.Defer(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if in := s.targets[a.Ref()]; in != nil {
			in.processes.close()
		}
		delete(s.targets, a.Ref())
		s.endStart(a.Ref())
	})
	if w != nil || a.Spec.Slurm != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.starting[a.Ref()] = make(chan struct{})
	}
}

// endStart requires mu.
func (s *Service) endStart(ref attempt.Ref) {
	if started := s.starting[ref]; started != nil {
		close(started)
		delete(s.starting, ref)
	}
}

// startWait is how long a session waits for a starting sandbox, before its server has to ask again.
const startWait = time.Second

// awaitStart spares a workspace's first request, and the command of an srun, the pause between the server's tries.
func (s *Service) awaitStart(ctx context.Context, ref attempt.Ref) {
	s.mu.Lock()
	started := s.starting[ref]
	s.mu.Unlock()
	if started == nil {
		return
	}
	select {
	case <-started:
	case <-time.After(startWait):
	case <-ctx.Done():
	}
}

// ReservedMemory returns the memory that the scheduler has reserved for the attempts
// on this node. Durable workspaces reserve next to none, and preemptible tasks give way to them.
func (s *Service) ReservedMemory() (bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.targets {
		if !t.Spec.Durable && !t.Spec.Shape.Preemptible && !t.ended() {
			bytes += int64(t.Spec.Shape.ReservedBytes())
		}
	}
	return bytes
}

// HasUnreadResults reports whether a native workspace has a background process whose result nobody has read.
func (s *Service) HasUnreadResults(ref attempt.Ref) bool {
	s.mu.Lock()
	t := s.targets[ref]
	s.mu.Unlock()
	return t != nil && t.processes.hasUncollected()
}

// Preemptible returns the preemptible attempts whose commands run, with the times of their starts.
func (s *Service) Preemptible() map[*attempt.Attempt]time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	started := map[*attempt.Attempt]time.Time{}
	for _, t := range s.targets {
		if t.Spec.Shape.Preemptible && !t.ended() {
			started[t.Attempt] = t.startedAt
		}
	}
	return started
}

func (in *target) ended() bool { return isClosed(in.done) }

// stopping reports whether the sandbox has ended, or its processes are being ended.
func (in *target) stopping() bool { return in.ended() || in.toldToStop() }

// toldToStop reports whether the node has stopped or killed the sandbox before it ended by itself.
func (in *target) toldToStop() bool {
	type stopper interface{ Stopping() bool }
	sb, tells := in.sandbox.(stopper)
	if in.sandbox == nil {
		sb, tells = in.machine.(stopper)
	}
	return tells && sb.Stopping()
}

// stopReading lets the reader of a connection into an ended sandbox finish with what has arrived.
// The sockets outlive the sandbox's processes.
func stopReading(conn net.Conn) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		conn.Close()
		return
	}
	_ = tcp.CloseRead() // it may be closed
}

var errNotRunning = rpc.Errorf(rpc.CodeUnavailable, "the attempt is not running")

// running returns nil unless the attempt's sandbox runs on this node.
func (s *Service) running(ref attempt.Ref) *target {
	s.mu.Lock()
	defer s.mu.Unlock()
	if in := s.targets[ref]; in != nil && !in.ended() {
		return in
	}
	return nil
}

// serve is the node's side of a session.
func (s *Service) serve(ctx context.Context, o opening, conn net.Conn) {
	p := newPeer(conn)
	defer p.work.Wait()
	defer conn.Close()
	s.awaitStart(ctx, o.Ref)
	in := s.running(o.Ref)
	if in == nil {
		_ = p.send(frame{Err: errNotRunning}) // nobody else to tell
		return
	}
	release, err := in.admit(ctx, o, p)
	if err != nil {
		_ = p.send(frame{Err: overloaded(err)})
		return
	}
	defer release()
	if in.ended() { // while the session waited
		_ = p.send(frame{Err: errNotRunning})
		return
	}
	var req Request
	if in.workspace != nil {
		p.endCall = sync.OnceFunc(in.workspace.BeginCall())
		defer p.endCall()
		leave, ok := in.workspace.Enter()
		if !ok {
			_ = p.send(frame{Err: errNotRunning})
			return
		}
		defer func() { leave(req.isUse()) }()
	}
	rpc.Keep(conn)
	if p.send(frame{Fresh: !in.executed.Load()}) != nil || rpc.ReadFrame(conn, &req) != nil {
		return
	}
	in.answer(ctx, req, p, in.perform)
}

// answer performs a request and sends its result.
func (in *target) answer(ctx context.Context, req Request, p *peer, perform func(context.Context, Request, *peer) (client.ExecResult, error)) {
	p.largeChunks = req.LargeChunks
	p.rawOutput = req.RawOutput
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.work.Go(func() {
		p.receive(ctx)
		cancel()
	})
	p.work.Go(func() { p.repeat(ctx, frame{}) })
	result, err := perform(ctx, req, p)
	if p.send(frame{Output: client.ExecOutput{Result: &result}, Err: in.explain(err), Interrupted: p.interrupted}) == nil {
		<-ctx.Done() // the server closes first: closing during a write would drop the result
	}
}

func (in *target) perform(ctx context.Context, req Request, p *peer) (result client.ExecResult, err error) {
	if in.workspace == nil {
		if req.Op != OpExec && req.Op != OpConnect {
			return result, errors.New("the task is not a workspace")
		}
		return in.operate(ctx, req, p)
	}
	if req.Op == OpSave || req.Op == OpStop || req.Op == OpRelocate {
		p.endCall()
		if req.Memory && req.Op != OpRelocate {
			defer in.releaseLinks()()
		}
		return in.workspace.Control(ctx, req)
	}
	done := in.workspace.BeginWrite()
	defer done()
	if req.changes() {
		changed, err := in.workspace.BeginChange(ctx)
		if err != nil {
			return result, err
		}
		defer changed()
	}
	result, err = in.operate(ctx, req, p)
	if err == nil && req.Op == OpStart && req.Tag == OneCommandTag {
		in.workspace.CommandStarted()
	}
	return result, err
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
		return rpc.Errorf(rpc.CodeNoSpace, "no space left: %s", workdir.SizeAdvice(in.Spec))
	}
	return rpc.Errorf(rpc.CodeInternal, "%.1000s", strings.ToValidUTF8(err.Error(), "?"))
}
