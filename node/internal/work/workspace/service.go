package workspace

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/storage/volumes"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/workspace/agentstore"
	"holdfast/node/internal/work/workspace/control"
	"holdfast/node/internal/work/workspace/spares"
	"holdfast/sandbox"
)

// Service runs the workspaces on this node. On a server it also acts on those of the cluster.
type Service struct {
	host       *feature.Host
	sessions   *sessions.Service
	copies     *workcopy.Service
	memoryDirs *memoryDirs
	wake       chan struct{} // capacity 1: a workspace has started while the monitor slept

	agents        *agentstore.Store
	agentTransfer chan struct{} // capacity 1: full while a program is sent or fetched

	spares      spares.Pool[spare]
	sparesTaken prometheus.Counter

	taskCopies sync.Map // the namespace of each *copystore.Copy that a task has borrowed

	storing       atomic.Int32    // final saves that are under way, and have not failed
	keepingMemory context.Context // ends when a shutdown can wait no longer
	giveUpMemory  context.CancelCauseFunc

	controller *control.Controller // nil on a worker-only node

	mu         sync.Mutex
	starting   map[*instance]bool
	instances  map[attempt.Ref]*instance // whose sandboxes have started
	draining   bool
	admittedAt time.Time // when a start last got its memory
	throttling bool      // guardMemory may have throttled workspaces
	monitoring bool      // the monitor looks every monitorInterval, or has been woken
}

// Feature is built on every node.
var Feature = feature.DefineEverywhere(func(h *feature.Host) (*Service, error) {
	s := &Service{
		host:          h,
		sessions:      sessions.Feature.Of(h),
		copies:        workcopy.Feature.Of(h),
		memoryDirs:    newMemoryDirs(h.DataDir, h.Disk),
		agents:        newAgentStore(h),
		agentTransfer: make(chan struct{}, 1),
		starting:      map[*instance]bool{},
		wake:          make(chan struct{}, 1),
		instances:     map[attempt.Ref]*instance{},
	}
	s.keepingMemory, s.giveUpMemory = context.WithCancelCause(context.Background())
	if err := os.RemoveAll(filepath.Join(h.DataDir, memoryDir)); err != nil {
		h.Log.Warn("could not clean up after the workspaces of an earlier process", "error", err)
	}
	s.copies.CountOpen(s.openCopies)
	s.copies.CountOpen(s.openTaskCopies)
	volumes.Feature.Of(h).FlushWith(s.flushVolume)
	s.serveReports()
	s.serveBalance()
	s.serveSpares()
	h.Go(s.monitor)
	if h.WorkerOnly() {
		h.Go(func(context.Context) { s.adoptAgents() })
	} else {
		h.Go(s.offerAgents)
		s.controller = control.New(h, control.Actions{
			Stop: s.stopAtDeadline, Relocate: s.relocate, Rescue: s.copies.Rescue, Sweep: s.copies.Sweep, Measure: s.measure, Shed: s.shed, Resume: s.resume,
			Displace: s.displace,
		})
		s.serveRetried()
		h.Lead(s.controller.Duty())
		h.Go(s.controller.AwaitShutdown)
	}
	return s, nil
})

// Hook gives a workspace its files, and saves them whenever it stops.
func Hook(ctx context.Context, a *attempt.Attempt) error {
	if a.Host == nil || a.Spec.Workspace == "" {
		return nil
	}
	s := Feature.Of(a.Host)
	in := &instance{Attempt: a, service: s}
	if err := s.admit(in); err != nil {
		return err
	}
	a.Defer(func() { s.endStart(in) })
	in.Sandbox.Idle = true
	if in.Spec.Durable {
		if err := s.open(ctx, in); err != nil {
			return err
		}
	}
	in.ctx, in.cancel = context.WithCancel(context.Background())
	a.OnStart(func(sb sandbox.Instance) { s.add(in, sb) })
	a.OnFinish(in.finish)
	a.Defer(func() { s.remove(in) })
	s.sessions.Accept(a, in)
	return nil
}

// admit lets a workspace start, unless the node is shutting down. Its memory image is then
// left untouched for the next node.
func (s *Service) admit(in *instance) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining {
		return errShuttingDown
	}
	s.starting[in] = true
	return nil
}

func (s *Service) endStart(in *instance) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.starting, in)
}

// add starts to monitor a workspace whose sandbox has started.
func (s *Service) add(in *instance, sb sandbox.Instance) {
	in.sandbox = sb
	load := sb.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	in.started(load, time.Now())
	delete(s.starting, in)
	s.instances[in.Ref()] = in
	if in.Spec.OneCommand {
		in.command.wake = make(chan struct{}, 1)
		in.background.Go(in.watchCommand)
	}
	if s.monitoring {
		return
	}
	s.monitoring = true
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *Service) remove(in *instance) {
	in.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.instances, in.Ref())
}

// running returns the workspaces on this node.
func (s *Service) running() []*instance {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.instances))
}
