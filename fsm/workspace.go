package fsm

import "time"

const maxWorkspaces = 1000 // per namespace

// Workspace names a task that only serves further commands, and its last save.
type Workspace struct {
	Namespace   string        `cbor:"1,keyasint"`
	Name        string        `cbor:"2,keyasint"`
	Owner       string        `cbor:"3,keyasint"`
	Task        TaskID        `cbor:"4,keyasint"`
	CreatedAt   int64         `cbor:"5,keyasint,omitempty"`
	IdleTimeout time.Duration `cbor:"6,keyasint,omitempty"`

	Blob         string `cbor:"7,keyasint,omitempty"` // the last save; before the first, the one it was created from
	SavedAt      int64  `cbor:"8,keyasint,omitempty"`
	SavedAttempt uint32 `cbor:"9,keyasint,omitempty"`
	ResumedFrom  int64  `cbor:"10,keyasint,omitempty"` // SavedAt when SavedAttempt started

	RestoredFrom Original `cbor:"810,keyasint,omitzero"` // from RestoredServiceLevel
}

// Workspaces is keyed by namespace/name.
var Workspaces = DefineTable(Table[Workspace]{
	Name: "workspaces", Section: 165, Level: 2, Backup: BackupReplace, Namespaced: true,
	Key:  func(w Workspace) string { return w.Namespace + "/" + w.Name },
	Refs: func(w Workspace, scan *RefScan) { scan.Blob(w.Namespace, w.Blob) },
})

// ValidateWorkspaceName checks the name of a workspace.
func ValidateWorkspaceName(name string) error { return validateDNSLabel("workspace", name) }

// CreateWorkspace submits a workspace's task.
type CreateWorkspace struct {
	Name        string        `cbor:"1,keyasint"`
	Owner       string        `cbor:"2,keyasint"`
	Task        Submission    `cbor:"3,keyasint"`
	IdleTimeout time.Duration `cbor:"4,keyasint,omitempty"`
	From        string        `cbor:"5,keyasint,omitempty"` // a blob
	Replaces    TaskID        `cbor:"6,keyasint,omitempty"` // the ended task of the workspace to restart
}

func (c *CreateWorkspace) validate() error { return ValidateWorkspaceName(c.Name) }

// CmdCreateWorkspace returns the task in Result.First.
var CmdCreateWorkspace = DefineCommand(165, "create_workspace", 2, func(tx *Tx, c *CreateWorkspace) Result {
	if _, durable := WorkspaceStates.Get(tx, NamespaceName(c.Task.Shape.Namespace)+"/"+c.Name); durable {
		return refuse(CodeExists, "workspace %q already exists", c.Name)
	}
	return createWorkspace(tx, c)
})

func createWorkspace(tx *Tx, c *CreateWorkspace) Result {
	namespace := NamespaceName(c.Task.Shape.Namespace)
	if r := tx.RequireNamespace(namespace); r.Code != OK {
		return r
	}
	if h, held := FindHold(tx, namespace, HeldWorkspace, c.Name); held {
		return refuse(CodeConflict, "workspace %q exists and cannot start: %s", c.Name, h.Explain())
	}
	if old, exists := Workspaces.Get(tx, namespace+"/"+c.Name); exists {
		if t := tx.tasks.get(old.Task); t != nil && !t.state.Terminal() {
			return refuse(CodeExists, "workspace %q already exists", c.Name)
		}
		if old.Task != c.Replaces || old.Blob != c.From {
			return refuse(CodeExists, "workspace %q exists but has stopped: delete it, or restart it with --from %[1]s", c.Name)
		}
	} else if len(Workspaces.List(tx, namespace+"/")) >= maxWorkspaces {
		return refuse(CodeConflict, "namespace %q has %d workspaces: delete some first", namespace, maxWorkspaces)
	}
	if _, r := FindBlob(tx, namespace, c.From); c.From != "" && r.Code != OK {
		return r
	}
	tx.releaseWorkspaceVolumes(namespace, c.Name) // the submission claims those of the new spec
	r := tx.Submit(c.Owner, c.Task)
	if r.Code == OK {
		Workspaces.Put(tx, Workspace{
			Namespace: namespace, Name: c.Name, Owner: c.Owner, Task: r.First, CreatedAt: tx.Now(), IdleTimeout: c.IdleTimeout, Blob: c.From,
		})
	}
	return r
}

// SaveWorkspace records a save by the current attempt.
type SaveWorkspace struct {
	Namespace string `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint"`
	Task      TaskID `cbor:"3,keyasint"`
	Attempt   uint32 `cbor:"4,keyasint"`
	Blob      string `cbor:"5,keyasint"`
}

func (c *SaveWorkspace) validate() error { return ValidateWorkspaceName(c.Name) }

// CmdSaveWorkspace refuses a superseded attempt.
var CmdSaveWorkspace = DefineCommand(166, "save_workspace", 2, func(tx *Tx, c *SaveWorkspace) Result {
	w, _ := Workspaces.Get(tx, c.Namespace+"/"+c.Name)
	if t := tx.tasks.get(c.Task); t == nil || w.Task != c.Task || t.state != Running || t.attempt != c.Attempt {
		return refuse(CodeConflict, "attempt %d of workspace %q is no longer running", c.Attempt, c.Name)
	}
	if _, r := FindBlob(tx, c.Namespace, c.Blob); r.Code != OK {
		return r
	}
	if w.SavedAttempt != c.Attempt {
		w.ResumedFrom = w.SavedAt
	}
	w.Blob, w.SavedAt, w.SavedAttempt = c.Blob, tx.Now(), c.Attempt
	Workspaces.Put(tx, w)
	return Result{}
})

// DeleteWorkspace removes a workspace and cancels its task.
type DeleteWorkspace struct {
	Namespace string `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint"`
	Owner     string `cbor:"3,keyasint,omitempty"` // if set, the workspace must be this principal's
}

func (c *DeleteWorkspace) validate() error { return ValidateWorkspaceName(c.Name) }

// CmdDeleteWorkspace applies DeleteWorkspace.
var CmdDeleteWorkspace = DefineCommand(167, "delete_workspace", 2, func(tx *Tx, c *DeleteWorkspace) Result {
	w, ok := Workspaces.Get(tx, c.Namespace+"/"+c.Name)
	if !ok || c.Owner != "" && c.Owner != w.Owner {
		return refuse(CodeNotFound, "workspace %q does not exist", c.Name)
	}
	deleteWorkspace(tx, w, StopRequested)
	return Result{}
})

func deleteWorkspace(tx *Tx, w Workspace, reason StopReason) {
	tx.abandonCommand(tx.joinWorkspace(w), Cancelled, "its workspace was deleted")
	Workspaces.Delete(tx, w.Key())
	dropHold(tx, w.Namespace, HeldWorkspace, w.Name)
	tx.workspaceDeleted(w, reason)
	deleteHeaderRules(tx, w.Key())
	forgetProcessResults(tx, w.Key())
	tx.releaseWorkspaceVolumes(w.Namespace, w.Name)
	if state, durable := WorkspaceStates.Get(tx, w.Key()); durable {
		WorkspaceStates.Delete(tx, w.Key())
		if state.Automatic && tx.cluster.Level >= BlobExpiryLevel {
			expireSave(tx, w.Blob, Blob{Namespace: w.Namespace})
		}
		expireMemory(tx, w.Namespace, state.Memory, WorkspaceMemory{})
		for _, c := range append([]WorkspaceCopy{state.Copy}, state.Left...) {
			if c.Node != "" {
				tx.changes = append(tx.changes, Change{Kind: ChangeCopies, Node: c.Node})
			}
		}
	}
	tx.applyCancel(&Cancel{Tasks: []TaskID{w.Task}}) // it may have ended already
}

// earlierWorkspaceCPUMillis is what a durable workspace reserves below PackingLevel. A worker
// of an older release does not start it without that.
const earlierWorkspaceCPUMillis = 1

// WorkspaceShape is Shape.Bursting for the cluster's feature level.
func (s *State) WorkspaceShape(asked Shape) Shape {
	shape := asked.Bursting()
	if s.RequireLevel(PackingLevel, "").Code != OK {
		shape.CPUMillis = min(asked.CPUMillis, earlierWorkspaceCPUMillis)
	}
	return shape
}

// releaseWorkspaceCPUs follows a change of the feature level, or a restore. A workspace from
// before PackingLevel would otherwise keep out a task that wants all CPUs of its node.
func (m *machine) releaseWorkspaceCPUs() {
	if m.cluster.Level < PackingLevel {
		return
	}
	for w := range Workspaces.Scan(m, "", "") {
		t := m.tasks.get(w.Task)
		if t == nil || t.state.Terminal() || !t.shape.IsWorkspace() || t.shape.CPUMillis != earlierWorkspaceCPUMillis {
			continue
		}
		shape := t.shape.Shape
		shape.CPUMillis = 0
		encoded, _ := Marshal(shape)              // it was decoded from CBOR
		_ = m.replaceTaskSpec(t, encoded, t.spec) // a valid shape stays valid without CPUs
	}
}
