package fsm

import (
	"errors"
	"time"
)

const (
	maxWorkspaceLabels     = 64
	maxWorkspaceLabelBytes = 16 << 10
)

// WorkspaceState extends the Workspace of the same key. One that was last started
// below WorkspaceLevel has none.
type WorkspaceState struct {
	Namespace string `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint"`
	Spec      []byte `cbor:"3,keyasint,omitempty"` // of its latest task
	InMemory  bool   `cbor:"4,keyasint,omitempty"`

	Labels           []Label `cbor:"5,keyasint,omitempty"`
	Deadline         int64   `cbor:"6,keyasint,omitempty"`
	DeleteAtDeadline bool    `cbor:"7,keyasint,omitempty"`

	Copy        WorkspaceCopy   `cbor:"8,keyasint,omitzero"`  // the current one
	CopyTask    TaskID          `cbor:"9,keyasint,omitempty"` // the attempt that last opened Copy
	CopyAttempt uint32          `cbor:"10,keyasint,omitempty"`
	Dirty       bool            `cbor:"11,keyasint,omitempty"` // Copy may have changes that the last save lacks
	Left        []WorkspaceCopy `cbor:"12,keyasint,omitempty"` // earlier copies that were dirty, and await recovery
	AwaySince   int64           `cbor:"13,keyasint,omitempty"` // when it began to wait for the node of Copy

	InputsCopied bool `cbor:"14,keyasint,omitempty"` // Copy has the inputs of Spec
	InputsSaved  bool `cbor:"15,keyasint,omitempty"` // the last save has them

	SaveError string   `cbor:"16,keyasint,omitempty"`
	Automatic bool     `cbor:"17,keyasint,omitempty"` // nobody asked for the last save
	Resumed   bool     `cbor:"18,keyasint,omitempty"` // it has run before CopyAttempt
	Rollback  Rollback `cbor:"19,keyasint,omitzero"`
	Repaired  bool     `cbor:"90,keyasint,omitempty"` // Copy replaced a damaged one, and nothing was lost

	Memory WorkspaceMemory `cbor:"91,keyasint,omitzero"`

	Losses     WorkspaceLosses `cbor:"85,keyasint,omitzero"`
	ToldLosses LossTimes       `cbor:"460,keyasint,omitzero"`
	// Recoverable means that it has no processes, and nothing that its last save lacks.
	Recoverable    bool   `cbor:"461,keyasint,omitempty"`
	RecoverableSeq uint64 `cbor:"462,keyasint,omitempty"` // of CopyAttempt's last SetWorkspaceRecoverable

	Processes ProcessStake `cbor:"821,keyasint,omitempty"`

	FormerOwner string `cbor:"120,keyasint,omitempty"` // from a transfer until the next start

	AutoResume  bool  `cbor:"53,keyasint,omitempty"` // a request to a port starts it, whoever stopped it
	SleptByNode bool  `cbor:"54,keyasint,omitempty"` // its node stopped it unasked, and nobody has stopped or started it since
	EvictedAt   int64 `cbor:"55,keyasint,omitempty"` // when a node that lacked memory or disk space last interrupted it, or ended its processes

	Suspension   Suspension `cbor:"70,keyasint,omitzero"`  // of its last final save, unless a user has started it since
	ResumeOn     NodeID     `cbor:"71,keyasint,omitempty"` // of the StartWorkspace of its latest task
	WaitingSince int64      `cbor:"72,keyasint,omitempty"` // it has not run since: see WorkspaceRecord.DeadlineAt

	Command     *CommandResult `cbor:"470,keyasint,omitempty"`
	CommandTask TaskID         `cbor:"600,keyasint,omitempty"` // the task that has its TaskCommand
}

// WorkspaceCopy is a workspace's files on one node.
type WorkspaceCopy struct {
	ID   string `cbor:"1,keyasint,omitempty"`
	Node NodeID `cbor:"2,keyasint,omitempty"`
	Blob string `cbor:"3,keyasint,omitempty"` // of a copy in Left: the save that replaced it
	Kept bool   `cbor:"4,keyasint,omitempty"` // it has been recovered, and stays for files that no save can hold

	Error string `cbor:"5,keyasint,omitempty"` // why its recovery last failed
}

// RollbackCause says why a workspace went back to a save. Below WorkspaceRescueLevel
// it is always RollbackInterrupted.
type RollbackCause uint8

// The causes. The numbers are stored.
const (
	RollbackInterrupted RollbackCause = iota // its node was away, or it was in memory
	RollbackRemoved                          // its node was removed
	RollbackRestored                         // a backup was restored
	RollbackDamaged                          // its working copy was damaged or missing
)

// WorkspaceStates is keyed by namespace/name.
var WorkspaceStates = DefineTable(Table[WorkspaceState]{
	Name: "workspace_states", Section: 168, Level: WorkspaceLevel, Backup: BackupReplace, Refs: WorkspaceState.addRefs,
	Key: func(w WorkspaceState) string { return w.Namespace + "/" + w.Name },
})

// Key returns the workspace's key in Workspaces and WorkspaceStates.
func (w Workspace) Key() string { return w.Namespace + "/" + w.Name }

// WorkspaceOptions are the changes that a workspace takes at any time.
type WorkspaceOptions struct {
	SetLabels bool           `cbor:"1,keyasint,omitempty"`
	Labels    []Label        `cbor:"2,keyasint,omitempty"`
	TTL       *time.Duration `cbor:"3,keyasint,omitempty"` // 0 removes the deadline
	Delete    *bool          `cbor:"4,keyasint,omitempty"` // at the deadline, instead of stopping

	AutoResume *bool `cbor:"53,keyasint,omitempty"`
}

func (o *WorkspaceOptions) level() uint32 { return levelIf(o.AutoResume != nil, SleepLevel) }

// Validate checks the bounds of the options.
func (o *WorkspaceOptions) Validate() error {
	size := 0
	for _, l := range o.Labels {
		size += len(l.Key) + len(l.Value)
	}
	switch {
	case len(o.Labels) > maxWorkspaceLabels || size > maxWorkspaceLabelBytes:
		return errors.New("a workspace has up to 64 labels, of 16 KiB in all")
	case o.TTL != nil && (*o.TTL < 0 || *o.TTL > MaxDuration):
		return errors.New("the ttl must be between 0s and " + MaxDuration.String())
	}
	return nil
}

func (o *WorkspaceOptions) apply(w *WorkspaceState, now int64) {
	if o.SetLabels {
		w.Labels = o.Labels
	}
	if o.TTL != nil {
		if w.Deadline = 0; *o.TTL > 0 {
			w.Deadline = now + int64(*o.TTL)
		}
		if w.WaitingSince != 0 {
			w.WaitingSince = now
		}
	}
	if o.Delete != nil {
		w.DeleteAtDeadline = *o.Delete
	}
	if o.AutoResume != nil {
		w.AutoResume = *o.AutoResume
	}
}

// StartWorkspace creates a durable workspace, or gives a stopped one a new task.
type StartWorkspace struct {
	Create    CreateWorkspace  `cbor:"1,keyasint"`
	Options   WorkspaceOptions `cbor:"2,keyasint,omitzero"`
	InMemory  bool             `cbor:"3,keyasint,omitempty"`
	NewInputs bool             `cbor:"4,keyasint,omitempty"`  // of a restart: place them over its files
	Memory    string           `cbor:"90,keyasint,omitempty"` // the image that belongs to Create.From
	// ResumeOn is set if the leader resumes a suspended workspace. The scheduler prefers that node.
	ResumeOn NodeID `cbor:"70,keyasint,omitempty"`
	// Losses are those that a new workspace inherits from its source.
	Losses LossTimes `cbor:"460,keyasint,omitzero"`
}

func (c *StartWorkspace) featureLevel() uint32 {
	return max(levelIf(c.Memory != "", RuntimeLevel), levelIf(c.ResumeOn != "", SuspendLevel), levelIf(c.Losses != LossTimes{}, RealLossLevel), c.Options.level())
}

func (c *StartWorkspace) validate() error {
	return errors.Join(c.Create.validate(), c.Options.Validate())
}

// CmdStartWorkspace returns the task in Result.First.
var CmdStartWorkspace = DefineCommand(168, "start_workspace", WorkspaceLevel, func(tx *Tx, c *StartWorkspace) Result {
	key := NamespaceName(c.Create.Task.Shape.Namespace) + "/" + c.Create.Name
	old, restart := tx.findWorkspace(key)
	if c.ResumeOn != "" && (!old.Suspended() || old.Task != c.Create.Replaces || old.Expired(tx.Now())) {
		return refuse(CodeConflict, "workspace %q is no longer suspended", c.Create.Name)
	}
	if c.ResumeOn != "" {
		c.Create.Owner = old.Owner // that user may have been deleted since the request was made
	}
	if !restart && c.Create.Replaces != 0 {
		return refuse(CodeNotFound, "workspace %q does not exist", c.Create.Name)
	}
	if r := refuseFormerOwner(tx, key, c.Create.Owner); r.Code != OK {
		return r
	}
	if restart && old.Task == c.Create.Replaces && tx.cluster.Level >= WorkspaceRescueLevel {
		c.Create.From = old.Blob // the leader may have saved it since the request was made
	}
	r := createWorkspace(tx, &c.Create)
	if r.Code != OK {
		return r
	}
	w, _ := Workspaces.Get(tx, key)
	state := old.endWait(tx.Now()).State
	if restart {
		w.CreatedAt, w.SavedAt, w.RestoredFrom = old.CreatedAt, old.SavedAt, old.RestoredFrom
		Workspaces.Put(tx, w)
	}
	if !old.Durable {
		state = WorkspaceState{Namespace: w.Namespace, Name: w.Name, InputsSaved: old.SavedAttempt != 0}
		state.Losses = WorkspaceLosses{FilesAt: c.Losses.FilesAt, ProcessesAt: c.Losses.ProcessesAt}
	}
	if c.NewInputs {
		state.InputsCopied, state.InputsSaved = false, false
	}
	if state.Deadline <= tx.Now() {
		state.Deadline = 0
	}
	state.Spec, state.InMemory, state.AwaySince = c.Create.Task.Spec, state.InMemory || c.InMemory, 0
	memory := state.Memory.started(c.Memory, restart)
	expireMemory(tx, w.Namespace, state.Memory, memory)
	state.Memory = memory
	state.CommandTask = tx.trackCommand(old, w.Task, state.Spec)
	state.FormerOwner = ""
	state.SleptByNode = false
	state.ResumeOn = c.ResumeOn
	if c.ResumeOn == "" {
		state.Suspension = Suspension{}
	}
	state.beginWait(tx.cluster.Level, tx.Now())
	c.Options.apply(&state, tx.Now())
	WorkspaceStates.Put(tx, state)
	tx.workspaceStarted(w, restart)
	return r
})

// UpdateWorkspace changes a durable workspace.
type UpdateWorkspace struct {
	Key       string           `cbor:"1,keyasint"`
	CreatedAt int64            `cbor:"2,keyasint"` // tells it from a later one of its name
	Options   WorkspaceOptions `cbor:"3,keyasint,omitzero"`
	Dismiss   bool             `cbor:"4,keyasint,omitempty"` // forget the rollback
	Expire    bool             `cbor:"5,keyasint,omitempty"` // delete it if its deadline says so

	StayStopped TaskID `cbor:"53,keyasint,omitempty"` // its user has stopped this task, which its node had put to sleep
	Evicted     bool   `cbor:"54,keyasint,omitempty"` // see WorkspaceState.EvictedAt

	TTLRule TTLRule `cbor:"740,keyasint,omitempty"`
}

// TTLRule says when an update's TTL takes effect. It keeps a request from undoing one that was committed just before it.
type TTLRule uint8

// The rules.
const (
	TTLAlways   TTLRule = iota
	TTLReplaces         // only if the workspace has a deadline
	TTLExtends          // only if it has an earlier one
)

// allows reports whether a TTL that begins now takes the place of a deadline, which is 0 for none.
func (r TTLRule) allows(ttl time.Duration, deadline, now int64) bool {
	switch r {
	case TTLReplaces:
		return deadline != 0
	case TTLExtends:
		return deadline != 0 && deadline < now+int64(ttl)
	}
	return true
}

func (c *UpdateWorkspace) featureLevel() uint32 {
	return max(levelIf(c.StayStopped != 0 || c.Evicted, SleepLevel), levelIf(c.TTLRule != TTLAlways, TTLRuleLevel), c.Options.level())
}

func (c *UpdateWorkspace) validate() error { return c.Options.Validate() }

// CmdUpdateWorkspace applies UpdateWorkspace.
var CmdUpdateWorkspace = DefineCommand(171, "update_workspace", WorkspaceLevel, func(tx *Tx, c *UpdateWorkspace) Result {
	w, ok := tx.findWorkspace(c.Key)
	state := w.State
	switch {
	case !ok || w.CreatedAt != c.CreatedAt:
		return refuse(CodeNotFound, "workspace %.130q does not exist", c.Key)
	case !w.Durable:
		return refuse(CodeConflict, "workspace %q was started before the cluster was upgraded: stop and start it first", w.Name)
	case c.Expire && state.DeleteAtDeadline && w.Expired(tx.ageTime(tx.Now())):
		deleteWorkspace(tx, w.Workspace, StopDeadline)
		return Result{}
	case c.Dismiss:
		tx.noteWorkspaceLoss(&state, state.hasUnnotedRollback(), false)
		state.Rollback = Rollback{}
	case c.StayStopped == w.Task:
		state = w.endWait(tx.Now()).State
		state.SleptByNode = false
	case c.Evicted:
		state.EvictedAt = tx.Now()
		tx.noteWorkspaceLoss(&state, false, state.Memory.Image() == "" && state.Processes == ProcessesUntracked)
	}
	options := c.Options
	if options.TTL != nil && !c.TTLRule.allows(*options.TTL, w.DeadlineAt(tx.Now()), tx.Now()) {
		options.TTL = nil
	}
	options.apply(&state, tx.Now())
	WorkspaceStates.Put(tx, state)
	return Result{}
})
