package workspace

import (
	"cmp"
	"context"
	"math"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/workspace/copystore"
	"holdfast/node/internal/workspace/savefile"
	"holdfast/sandbox"
)

// busyShare is the share of one CPU from which background processes keep a workspace
// from being idle. A server that waits for requests stays below it.
const busyShare = 0.02

// cpuWindow is about how long the average of a workspace's CPU use remembers.
const cpuWindow = 10 * time.Second

// instance is one attempt of a workspace on this node.
type instance struct {
	*attempt.Attempt
	service  *Service
	sandbox  sandbox.Instance
	files    *copystore.Copy // nil unless the workspace is durable
	format   savefile.Format
	level    uint32 // the cluster's, when it started
	restored bool   // it starts from a memory image

	ctx        context.Context // ends with the sandbox
	cancel     context.CancelFunc
	background sync.WaitGroup // the automatic save or the stop that the node has begun

	saving         sync.Mutex // so that an older save cannot replace a newer one; guards this group
	saved          string     // the digest of the last save, if the files descend from it
	omitted        Omission   // what the last save left out
	saveFailed     bool
	reportUse      bool        // the state has yet to hear of a use since the rollback or loss of processes
	imageRecorded  bool        // the state has an image that the sandbox has run on from
	lastCheckpoint *checkpoint // of the moment at which the sandbox was killed
	crash          string      // why a sandbox that could have kept its processes ended by itself

	// The rest is guarded by Service.mu.
	sessions     int
	writers      int       // sessions that may change files
	used         bool      // there has been such a session
	usedAt       time.Time // the idle timeout counts from here
	awake        bool      // it may have processes besides its own
	ownProcesses int
	load         sandbox.Load
	observedAt   time.Time // of load
	grewAt       time.Time // when its memory last did
	cpuMillis    float64   // a moving average

	expectedBytes int64     // of memory, while it starts
	waitingSince  time.Time // for that memory
	admitted      bool      // it has been promised

	unsavedSince time.Time // the first possible change that no save has begun to read
	savingSince  time.Time // unsavedSince when the current save began
	saveAfter    time.Time // no automatic save begins earlier

	inBackground bool
	shuttingDown bool
	sleeping     bool      // an optional ending has begun
	sleepAfter   time.Time // none begins earlier
	evicted      bool
	throttled    bool
	hurried      bool    // its ending waits for no session
	checkpointed bool    // it is paused for good, and a kill loses nothing
	sacrificed   bool    // it was killed before that
	ending       *ending // closes it to new sessions

	diskBytes int64 // of its volume, when the node last had space for it
	unwritten int64 // what its volume has yet to take from the node's disk
	filled    bool  // its volume takes no more data: see chargeDisk
}

func (in *instance) started(sb sandbox.Instance) {
	in.sandbox = sb
	in.load = sb.Load()
	in.ownProcesses = in.load.Processes
	in.observedAt = time.Now()
	in.usedAt = time.Now()
	if in.restored {
		in.ownProcesses = 1 // the others are its user's
		in.imageRecorded = true
		in.markChanged(time.Now()) // the next save frees the image's quota
	}
	if in.onDisk() {
		in.diskBytes = in.files.UsedBytes()
	}
}

func (in *instance) onDisk() bool { return in.files != nil && in.files.OnDisk() }

// Enter implements sessions.Workspace.
func (in *instance) Enter() (leave func(used bool), ok bool) {
	s := in.service
	s.mu.Lock()
	defer s.mu.Unlock()
	if in.ending != nil {
		return nil, false
	}
	in.sessions++
	return func(used bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		in.sessions--
		if used {
			in.usedAt = time.Now()
		}
	}, true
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

// Control implements sessions.Workspace.
func (in *instance) Control(ctx context.Context, req sessions.Request) (client.ExecResult, error) {
	if req.Op == sessions.OpSave && req.Memory && in.canKeepMemory() {
		return in.saveWithMemory(ctx)
	}
	if req.Op == sessions.OpSave {
		omitted, err := in.save(ctx, saveRequested)
		return omitted.result(), err
	}
	e := requestedEnding(req.Op == sessions.OpRelocate, in.onDisk())
	e.why = req.Path
	e.keepMemory = req.Memory
	e.grace = in.Spec.KillGrace
	e.ownSessions = 1
	return client.ExecResult{}, in.end(ctx, e)
}

// markChanged notes that the files may have changed. The caller holds Service.mu.
func (in *instance) markChanged(now time.Time) {
	in.unsavedSince = cmp.Or(in.unsavedSince, now)
	in.awake = true
}

// busy reports whether processes have worked since the last look. The caller holds Service.mu.
func (in *instance) busy(load sandbox.Load, now time.Time) bool {
	elapsed := max(now.Sub(in.observedAt), monitorInterval)
	return load.Processes > in.ownProcesses && !load.Quiet && (load.CPU-in.load.CPU).Seconds() > busyShare*elapsed.Seconds()
}

// observe looks at what the processes have done. A workspace without any costs nothing.
func (in *instance) observe(now time.Time) {
	s := in.service
	s.mu.Lock()
	awake := in.awake
	wasWriting := in.writers > 0
	usedAt := in.usedAt
	s.mu.Unlock()
	if !awake {
		return
	}
	load := in.sandbox.Load()

	s.mu.Lock()
	defer s.mu.Unlock()
	if load.Processes == 0 { // it has ended
		in.load.ResidentBytes = 0
		in.load.KernelBytes = 0
		return
	}
	if now.Before(in.observedAt) {
		return // another look was later
	}
	if load.CPU > in.load.CPU {
		in.markChanged(now)
	}
	if in.busy(load, now) {
		in.usedAt = now
	}
	if load.MemoryBytes() > in.load.MemoryBytes()+minGrowthBytes {
		in.grewAt = now
	}
	// Each look adds its CPU time, and what came before fades.
	fade := math.Exp(-now.Sub(in.observedAt).Seconds() / cpuWindow.Seconds())
	in.cpuMillis = in.cpuMillis*fade + 1000*(load.CPU-in.load.CPU).Seconds()/cpuWindow.Seconds()
	in.awake = load.Processes > in.ownProcesses || wasWriting || in.writers > 0 || in.usedAt != usedAt
	if !in.awake {
		in.cpuMillis = 0
	}
	in.load = load
	in.observedAt = now
}

// runInBackground runs f beside the workspace, unless that is ending. The caller holds Service.mu.
func (in *instance) runInBackground(f func(context.Context)) {
	if in.ending != nil {
		return
	}
	in.inBackground = true
	in.background.Go(func() {
		f(in.ctx)
		in.service.mu.Lock()
		defer in.service.mu.Unlock()
		in.inBackground = false
	})
}
