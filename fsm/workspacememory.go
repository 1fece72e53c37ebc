package fsm

import "errors"

// RuntimeLevel is the feature level from which a task can choose its runtime, and a
// workspace can keep its memory.
const RuntimeLevel = 4

// RuntimeGVisor is the Spec.Runtime with a kernel of its own. The native runtime is "".
const RuntimeGVisor = "gvisor"

// WorkspaceMemory is what became of a workspace's processes. An image is only ever
// recorded together with a save, and every other save makes it stale.
type WorkspaceMemory struct {
	Blob string `cbor:"1,keyasint,omitempty"`
	// Stale means that Blob belongs to earlier files. It is kept while the workspace
	// runs, because the next image shares most of its chunks.
	Stale    bool   `cbor:"2,keyasint,omitempty"`
	Error    string `cbor:"3,keyasint,omitempty"` // why the processes did not outlast the last stop
	Restored bool   `cbor:"4,keyasint,omitempty"` // the latest attempt began with them
}

// Image returns the memory image that belongs to the last save, or "".
func (m WorkspaceMemory) Image() string {
	if m.Stale {
		return ""
	}
	return m.Blob
}

// saved follows a successful save.
func (m WorkspaceMemory) saved(c *RecordWorkspaceSave) WorkspaceMemory {
	if c.Final || c.Memory != "" {
		return WorkspaceMemory{Blob: c.Memory, Error: c.MemoryError, Restored: m.Restored}
	}
	m.Stale = m.Blob != ""
	return m
}

// started follows a new task that is to begin with an image, or with none.
func (m WorkspaceMemory) started(image string, restart bool) WorkspaceMemory {
	if restart && image != m.Image() { // its files have been saved again since the request was made
		image = ""
	}
	return WorkspaceMemory{Blob: image, Error: m.Error}
}

// expireMemory lets an image that has been replaced leave the quota.
func expireMemory(tx *Tx, namespace string, old, next WorkspaceMemory) {
	if old.Blob == "" || old.Blob == next.Blob {
		return
	}
	kept, _ := Blobs.Get(tx, namespace+"/"+next.Blob)
	kept.Namespace = namespace
	expireSave(tx, old.Blob, kept)
}

// FailWorkspaceRestore records that an attempt starts from its files after all.
type FailWorkspaceRestore struct {
	By    WorkspaceAttempt `cbor:"1,keyasint"`
	Error string           `cbor:"2,keyasint"`
}

func (c *FailWorkspaceRestore) validate() error {
	if c.Error == "" {
		return errors.New("the error is missing")
	}
	return validateSaveError(c.Error)
}

// CmdFailWorkspaceRestore refuses a superseded attempt.
var CmdFailWorkspaceRestore = DefineCommand(155, "fail_workspace_restore", RuntimeLevel, func(tx *Tx, c *FailWorkspaceRestore) Result {
	w, r := c.By.find(tx)
	if r.Code != OK {
		return r
	}
	next := WorkspaceMemory{Error: c.Error}
	expireMemory(tx, w.Namespace, w.State.Memory, next)
	w.State.Memory = next
	tx.putWorkspace(w)
	return Result{}
})
