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

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/share"
	"holdfast/node/internal/workspace/memoryfile"
	"holdfast/node/rpc"
	"holdfast/sandbox"
)

// This file saves and restores the memory of a workspace whose runtime can. Memory is
// best effort: after any failure the workspace has its files, and its users are told.

const (
	// memoryDir, in the data directory, holds images only while they are stored or restored.
	memoryDir = "memory"
	notesFile = "notes.json"

	checkpointTimeout = 2 * time.Minute
	memoryDirsPerNode = 8
)

// restorableMemory returns the image that an attempt may start from, or "". A memory image
// expects exactly the files of its save.
func restorableMemory(o origin, resumedCopy, newInputs bool) string {
	if resumedCopy && o.Dirty || newInputs {
		return ""
	}
	return o.Memory
}

var findMemory = attempt.DefineMethod("workspace.memory", func(ctx context.Context, h *feature.Host, task *attempt.Task, digest string) (blobs.Manifest, error) {
	w, _ := h.State.Workspace(attemptOf(task).Key)
	if w.Task != task.ID || w.State.Memory.Image() != digest {
		return blobs.Manifest{}, rpc.Errorf(rpc.CodeForbidden, "the memory image has been replaced")
	}
	manifest, err := blobs.Feature.Of(h).Manifest(ctx, w.Namespace, digest)
	return manifest, blobs.AttemptError(err)
}).Bulk(time.Minute)

var recordFailedRestore = attempt.DefineMethod("workspace.restore_failed", func(ctx context.Context, h *feature.Host, task *attempt.Task, why string) (struct{}, error) {
	_, err := h.Propose(ctx, task.Owner, fsm.CmdFailWorkspaceRestore, fsm.FailWorkspaceRestore{By: attemptOf(task), Error: why})
	return struct{}{}, blobs.AttemptError(err)
})

// newMemoryDir waits for its turn, and returns an empty directory for an image of about this size.
func (in *instance) newMemoryDir(ctx context.Context, bytes int64) (dir string, remove func(), err error) {
	s := in.service
	release, err := s.memoryDirs.Take(ctx, share.Claim{Namespace: in.namespace()}, saveTimeout)
	if err != nil {
		return "", nil, err
	}
	parent := filepath.Join(s.host.DataDir, memoryDir)
	err = errors.Join(s.host.Disk.Ensure(bytes), os.MkdirAll(parent, 0o700))
	if err == nil {
		dir, err = os.MkdirTemp(parent, "")
	}
	if err != nil {
		release()
		return "", nil, err
	}
	return dir, sync.OnceFunc(func() {
		_ = os.RemoveAll(dir) // the next start of the node tries again
		release()
	}), nil
}

// useMemory has the attempt start from an image, or records why it cannot.
func (in *instance) useMemory(ctx context.Context, digest string) error {
	failed := func(ctx context.Context, cause error) error {
		in.restored = false
		in.service.host.Log.Warn("a workspace starts from its files, because its memory cannot be restored", "task", in.Key.Task, "error", cause)
		_, err := recordFailedRestore.Call(ctx, in.Attempt, saveError(cause.Error()))
		return err
	}
	memory, err := in.fetchMemory(ctx, digest)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return failed(ctx, err)
	}
	memory.Failed = failed
	in.Memory = memory
	in.restored = true
	return nil
}

func (in *instance) fetchMemory(ctx context.Context, digest string) (*attempt.Memory, error) {
	manifest, err := findMemory.Call(ctx, in.Attempt, digest)
	if err != nil {
		return nil, err
	}
	var size int64
	for _, part := range manifest.Parts {
		size += part.Size
	}
	dir, remove, err := in.newMemoryDir(ctx, size)
	if err != nil {
		return nil, err
	}
	in.OnStart(func(sandbox.Instance) { go remove() })
	in.Defer(remove)
	if err := memoryfile.Unpack(dir, blobs.Feature.Of(in.Host).Fetch(ctx, in.Attempt, manifest)); err != nil {
		return nil, err
	}
	notes, err := os.ReadFile(filepath.Join(dir, notesFile))
	if err != nil {
		return nil, err
	}
	memory := &attempt.Memory{Dir: dir}
	return memory, json.Unmarshal(notes, &memory.Notes)
}

// checkpoint is a workspace's memory on its node's disk, or why that is missing.
type checkpoint struct {
	dir      string
	err      error
	deadline time.Time // for storing it; may be zero

	resume, remove func()
}

// canKeepMemory reports whether the workspace's runtime can save its processes.
func (in *instance) canKeepMemory() bool {
	_, can := in.sandbox.(sandbox.Checkpointer)
	return can && in.onDisk()
}

// checkpoint pauses the workspace, unless it fails. The caller holds in.saving, and must
// call the result's resume or kill the sandbox, and call its remove.
func (in *instance) checkpoint(ctx context.Context) *checkpoint {
	c := &checkpoint{resume: func() {}, remove: func() {}}
	c.err = in.writeCheckpoint(ctx, c)
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	in.markChanged(time.Now()) // the files may have changed until the pause
	return c
}

// saveWithMemory is save with the processes. It says so if they are left out.
func (in *instance) saveWithMemory(ctx context.Context) (Omission, error) {
	if _, err := in.save(ctx, saveAutomatic); err != nil { // so that little is left to store during the pause
		return Omission{}, err
	}
	in.saving.Lock()
	defer in.saving.Unlock()
	if in.lastCheckpoint != nil {
		return Omission{}, errors.New("the workspace has just been stopped: try again")
	}
	c := in.checkpoint(ctx)
	defer c.remove()
	defer c.resume()
	omitted, err := in.saveLocked(ctx, saveRequested, c)
	if c.err != nil {
		omitted.Message = JoinNotices(omitted.Message, "it has the files but not the running processes: "+c.err.Error())
	}
	return omitted, err
}

// killWithMemory ends the sandbox so that its final save has its processes, and reports whether it could.
func (in *instance) killWithMemory(deadline time.Time) bool {
	in.saving.Lock()
	defer in.saving.Unlock()
	if in.ctx.Err() != nil { // it has ended by itself
		return false
	}
	ctx, cancel := within(in.ctx, deadline)
	defer cancel()
	c := in.checkpoint(ctx)
	c.deadline = deadline
	in.lastCheckpoint = c
	if c.err != nil {
		c.resume()
		return false
	}
	c.resume = func() {}
	in.sandbox.Kill(sandbox.EndCancelled)
	return true
}

func (in *instance) dropCheckpoint() {
	in.saving.Lock()
	defer in.saving.Unlock()
	if in.lastCheckpoint != nil {
		in.lastCheckpoint.remove()
	}
}

func within(ctx context.Context, deadline time.Time) (context.Context, context.CancelFunc) {
	if deadline.IsZero() {
		return context.WithCancel(ctx)
	}
	return context.WithDeadlineCause(ctx, deadline, errors.New("its node shut down before its memory was stored"))
}

// addMemory lets the sandbox run on, and adds its checkpoint to the record of the files.
func (in *instance) addMemory(ctx context.Context, c *checkpoint, record *fsm.RecordWorkspaceSave) {
	c.resume()
	record.Memory, c.err = in.storeMemory(ctx, c)
	if c.err != nil && record.Final {
		record.MemoryError = saveError(c.err.Error())
	}
}

func (in *instance) writeCheckpoint(ctx context.Context, c *checkpoint) error {
	dir, remove, err := in.newMemoryDir(ctx, in.sandbox.Load().ResidentBytes)
	if err != nil {
		return err
	}
	c.dir, c.remove = dir, remove
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	resume, err := in.sandbox.(sandbox.Checkpointer).Checkpoint(ctx, dir)
	if err != nil {
		return err
	}
	c.resume = sync.OnceFunc(resume)
	notes, _ := json.Marshal(in.Notes()) // it has only strings and bytes
	return os.WriteFile(filepath.Join(dir, notesFile), notes, 0o600)
}

// storeMemory puts a checkpoint into the blob store, after the files of the same instant.
func (in *instance) storeMemory(ctx context.Context, c *checkpoint) (digest string, err error) {
	if in.omitted.Message != "" {
		return "", errors.New("its save lacks some files")
	}
	if c.err != nil {
		return "", c.err
	}
	ctx, cancel := within(ctx, c.deadline)
	defer cancel()
	digest, err = in.upload(ctx, "", func(put putChunk) ([]blob.Chunk, error) { return memoryfile.Pack(c.dir, put) })
	if err != nil {
		return "", cmp.Or(context.Cause(ctx), fmt.Errorf("store its memory: %w", err))
	}
	return digest, nil
}
