package workspace

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/client"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/storage/volumes"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/storage/workcopy/copystore"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/workspace/lifecycle"
	"holdfast/sandbox"
)

// instance is one attempt of a workspace on this node.
type instance struct {
	*attempt.Attempt
	service      *Service
	sandbox      sandbox.Instance
	files        *copystore.Copy // nil unless the workspace is durable
	volumes      volumes.Mounts  // saved together with files
	restored     bool            // it starts from a memory image
	tracksStake  bool            // see stake
	foreignAgent bool            // that image has the agent of another build

	ctx        context.Context // ends with the sandbox
	cancel     context.CancelFunc
	background sync.WaitGroup // its effects and its automatic save
	incoming   atomic.Int32   // sessions that a sleep would cut off, such as connections to its ports
	command    commandWatch

	saving    sync.Mutex // so that an older save cannot replace a newer one
	saveState            // guarded by saving

	// The rest is guarded by Service.mu.
	life         lifecycle.Life
	requests     []chan error            // of the sessions that wait for an ending
	interrupted  interruption            // as of its checkpoint, or of when life closed
	notedResults []sessions.EndedCommand // see noteResults
	activity
	stake      stake
	schedule   workcopy.Schedule
	autosaving bool
	memoryUse
	diskUse
}

// started requires Service.mu.
func (in *instance) started(load sandbox.Load, now time.Time) {
	in.activity = activity{load: load, ownProcesses: load.Processes, observedAt: now, usedAt: now.Add(-in.idleBefore)}
	in.leftAt = now
	in.since = now
	if in.restored {
		in.ownProcesses = 1 // the others are its user's
		in.imageRecorded = true
		in.markChanged(now) // the next save frees the image's quota
	}
	if in.Spec.Docker { // the daemon and its containers count as its user's too
		in.ownProcesses = 1
		in.markChanged(now)
	}
	if in.onDisk() {
		in.diskBytes = in.files.UsedBytes()
	}
	in.step(lifecycle.Started{OnDisk: in.onDisk(), CanKeepMemory: in.canKeepMemory()})
}

func (in *instance) onDisk() bool { return in.files != nil && in.files.OnDisk() }

// Enter implements sessions.Workspace.
func (in *instance) Enter() (leave func(used bool), ok bool) {
	s := in.service
	s.mu.Lock()
	defer s.mu.Unlock()
	entered := in.step(lifecycle.Enter{})
	if !entered {
		return nil, false
	}
	return func(used bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		in.step(lifecycle.Leave{})
		if used {
			in.usedAt = time.Now()
			in.leftAt = in.usedAt
		}
	}, true
}

// Closing reports whether an ending has closed the workspace to new sessions.
func (in *instance) Closing() bool {
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	return in.life.Closed()
}

// BeginWrite implements sessions.Workspace.
func (in *instance) BeginWrite() (done func()) {
	in.addWriters(1)
	return func() { in.addWriters(-1) }
}

func (in *instance) addWriters(n int) {
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	in.writers += n
	in.used = true
	in.markChanged(time.Now())
}

// BeginCall implements sessions.Workspace.
func (in *instance) BeginCall() (done func()) {
	in.incoming.Add(1)
	return func() { in.incoming.Add(-1) }
}

// Control implements sessions.Workspace.
func (in *instance) Control(ctx context.Context, req sessions.Request) (client.ExecResult, error) {
	if req.Op == sessions.OpSave && req.Path == sessions.OnlyVolumes {
		return client.ExecResult{}, in.flushVolumes(time.Now().Add(-req.Age))
	}
	if req.Op == sessions.OpSave && req.Memory && in.canKeepMemory() {
		return in.saveWithMemory(ctx)
	}
	if req.Op == sessions.OpSave {
		omitted, err := in.save(ctx, saveRequested)
		omitted.Message = workcopy.JoinNotices(omitted.Message, in.volumeNotice())
		return resultOf(omitted), err
	}
	if !req.Memory || !in.canKeepMemory() {
		in.noteResults(ctx)
	}
	return client.ExecResult{}, in.end(ctx, requestedEnding(req, in.Spec.KillGrace, time.Now()))
}

// markChanged notes that the files may have changed. The caller holds Service.mu.
func (in *instance) markChanged(now time.Time) {
	in.schedule.Changed(now)
	in.changedAt = time.Now()
	in.awake = true
}
