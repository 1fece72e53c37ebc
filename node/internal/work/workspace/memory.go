package workspace

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/stall"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/workspace/lifecycle"
	"holdfast/node/internal/work/workspace/memoryfile"
	"holdfast/sandbox"
)

// This file saves the memory of a workspace whose runtime can. After any failure the
// workspace has its files, and its users are told.

const (
	notesFile = "notes.json"

	// checkpointStall ends a checkpoint whose image has not grown for so long.
	checkpointStall = 2 * time.Minute
	// mountPatience is how long a checkpoint waits for a share that hangs.
	mountPatience = 10 * time.Second
	// checkpointSlackBytes is for gVisor's own state, and for what grows until the pause.
	checkpointSlackBytes = 32 << 20
)

// checkpoint is a workspace's memory on its node's disk, or why that is missing.
type checkpoint struct {
	dir        string
	err        error
	digest     string          // once it is stored
	agent      string          // likewise: see agentOfImage
	began      time.Time       // just before the pause
	cause      lifecycle.Cause // of the ending, if it is the last
	suspension fsm.Suspension  // likewise

	resume, remove func()
}

// GiveUpMemory is for a shutdown that is short of time. The workspaces whose memory is not
// stored yet end with their files alone.
func (s *Service) GiveUpMemory() { s.giveUpMemory(errMemoryNotSaved) }

// canKeepMemory reports whether the workspace's runtime can save its processes.
func (in *instance) canKeepMemory() bool {
	_, can := in.sandbox.(sandbox.Checkpointer)
	return can && in.onDisk() && !in.Spec.Build
}

// mayKeepMemory is false while its processes have something that its runtime cannot restore.
func (in *instance) mayKeepMemory() bool {
	guest, tells := in.sandbox.(interface{ MayCheckpoint() bool })
	return !tells || guest.MayCheckpoint()
}

// checkpoint pauses the workspace, unless it fails. The caller holds in.saving, and must
// call the result's resume or kill the sandbox, and call its remove.
func (in *instance) checkpoint(ctx context.Context) *checkpoint {
	c := &checkpoint{resume: func() {}, remove: func() {}}
	ctx, cancel := in.service.untilMemoryIsGivenUp(ctx)
	defer cancel()
	if err := in.writeCheckpoint(ctx, c); err != nil {
		c.err = cmp.Or(context.Cause(ctx), err)
	}
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	in.markChanged(time.Now()) // the files may have changed until the pause
	return c
}

// saveWithMemory is save with the processes. Its result says so if they are left out.
func (in *instance) saveWithMemory(ctx context.Context) (client.ExecResult, error) {
	if _, err := in.save(ctx, saveAutomatic); err != nil { // so that little is left to store during the pause
		return client.ExecResult{}, err
	}
	in.saving.Lock()
	defer in.saving.Unlock()
	if in.lastCheckpoint != nil {
		return client.ExecResult{}, errors.New("the workspace has just been stopped: try again")
	}
	c := in.checkpoint(ctx)
	defer c.remove()
	defer c.resume()
	omitted, err := in.saveLocked(ctx, saveRequested, c)
	if c.err != nil {
		omitted.Message = workcopy.JoinNotices(omitted.Message, "it has the files but not the running processes: "+c.err.Error())
	}
	return withInstant(resultOf(omitted), in.saver.Saved, c.digest), err
}

// writeLastCheckpoint performs lifecycle.Checkpoint.
func (in *instance) writeLastCheckpoint() (inCall bool, err error) {
	in.saving.Lock()
	defer in.saving.Unlock()
	if err := in.ctx.Err(); err != nil { // it has ended by itself
		return false, err
	}
	in.noteInterruption()
	c := in.checkpoint(in.ctx)
	in.lastCheckpoint = c
	if c.err != nil {
		c.resume()
		return false, c.err
	}
	return in.inCallSince(c.began), nil
}

// storeLastCheckpoint performs lifecycle.StoreMemory.
func (in *instance) storeLastCheckpoint() (err error) {
	in.saving.Lock()
	defer in.saving.Unlock()
	in.lastCheckpoint.digest, err = in.storeMemory(in.ctx, in.lastCheckpoint)
	return err
}

// discardLastCheckpoint performs lifecycle.Resume.
func (in *instance) discardLastCheckpoint() {
	in.saving.Lock()
	defer in.saving.Unlock()
	if c := in.lastCheckpoint; c != nil {
		c.resume()
		c.remove()
	}
	in.lastCheckpoint = nil
}

func (in *instance) removeLastCheckpoint() {
	in.saving.Lock()
	defer in.saving.Unlock()
	if in.lastCheckpoint != nil {
		in.lastCheckpoint.remove()
	}
}

// addMemory lets the sandbox run on, and adds its checkpoint to the record of the files, or why
// that is missing. It returns an error only if the final save should try again.
func (in *instance) addMemory(ctx context.Context, c *checkpoint, record *fsm.RecordWorkspaceSave) error {
	c.resume()
	ctx, cancel := in.service.untilMemoryIsGivenUp(ctx)
	defer cancel()
	if in.volumes.AnyFailed() { // the processes need the volumes of the same instant
		c.err = cmp.Or(c.err, in.volumeErr)
	}
	digest, err := in.storeMemory(ctx, c)
	if record.Final && c.err == nil && in.worthRetrying(ctx, err) {
		return err
	}
	c.digest, c.err = digest, err
	switch {
	case c.err == nil:
		record.Memory = c.digest
		record.Volumes = in.volumes.Versions()
		record.SleptByNode = c.cause.SleptByNode()
		record.Suspension = c.suspension
		record.Agent = c.agent
	case record.Final:
		record.MemoryError = workcopy.SaveError(c.err.Error())
	}
	return nil
}

// agentOfImage stores the sandbox's agent, and returns its digest. It returns "" if it
// cannot: the servers then store the programs that they have, and keep them all.
func (in *instance) agentOfImage(ctx context.Context) string {
	guest, hasAgent := in.sandbox.(interface{ Program() sandbox.AgentProgram })
	if !hasAgent {
		return ""
	}
	if err := in.storeAgent(ctx, guest.Program()); err != nil {
		in.service.host.Log.Warn("could not store the holdfast binary that a memory image needs", "task", in.Key.Task, "error", err)
		return ""
	}
	return guest.Program().Digest
}

// imageBytes returns a little more than the size that an image would have now.
func (in *instance) imageBytes() int64 {
	resident := in.sandbox.Load().ResidentBytes
	return resident + resident/8 + checkpointSlackBytes
}

// awaitMounts precedes a checkpoint, because gVisor cannot pause a process that waits for a share.
func (in *instance) awaitMounts(ctx context.Context) error {
	if in.Mounts == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, mountPatience)
	defer cancel()
	return in.Mounts.Await(ctx)
}

func (in *instance) writeCheckpoint(ctx context.Context, c *checkpoint) error {
	if err := in.awaitMounts(ctx); err != nil {
		return err
	}
	dir, remove, err := in.service.memoryDirs.create(ctx, in.namespace(), in.imageBytes)
	if err != nil {
		return err
	}
	c.dir, c.remove = dir, remove
	ctx, cancel := stall.Watch(ctx, checkpointStall)
	defer cancel()
	go reportGrowth(ctx, dir)
	c.began = time.Now()
	resume, err := in.sandbox.(sandbox.Checkpointer).Checkpoint(ctx, dir)
	if err != nil {
		return stall.Explain(ctx, err)
	}
	c.resume = sync.OnceFunc(resume)
	notes, _ := json.Marshal(in.Notes()) // it has only strings and bytes
	return os.WriteFile(filepath.Join(dir, notesFile), notes, 0o600)
}

// storeMemory puts a checkpoint into the blob store, after the files of the same instant.
func (in *instance) storeMemory(ctx context.Context, c *checkpoint) (digest string, err error) {
	if in.saver.Omitted.Message != "" {
		return "", errors.New("its save lacks some files")
	}
	if c.err != nil {
		return "", c.err
	}
	if c.digest != "" {
		return c.digest, nil
	}
	// The agent goes first. Every image waits for it, so it must not share the network with them.
	c.agent = in.agentOfImage(ctx)
	digest, err = in.service.copies.Upload(ctx, in.Attempt, "", func(put workcopy.PutChunk) ([]blob.Chunk, error) { return memoryfile.Pack(c.dir, put) })
	if err != nil {
		return "", cmp.Or(context.Cause(ctx), fmt.Errorf("store its memory: %w", err))
	}
	return digest, nil
}
