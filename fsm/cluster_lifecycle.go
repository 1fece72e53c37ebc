package fsm

import "strings"

// maxLifecycleEvents is a backstop: the leader removes events within a second.
const maxLifecycleEvents = 20_000

// The types of a LifecycleEvent.
const (
	EventWorkspaceCreated = "workspace.created"
	EventWorkspaceStopped = "workspace.stopped"
	EventWorkspaceResumed = "workspace.resumed"
	EventWorkspaceDeleted = "workspace.deleted"
	EventJobSucceeded     = "job.succeeded"
	EventJobFailed        = "job.failed"
	EventJobCancelled     = "job.cancelled"
)

// LifecycleEvent waits for the leader to log it. The command that causes it stores it, so a
// failover loses none.
type LifecycleEvent struct {
	At        int64      `cbor:"1,keyasint"` // Unix ns; unique
	Type      string     `cbor:"2,keyasint"`
	Namespace string     `cbor:"3,keyasint"`
	Name      string     `cbor:"4,keyasint"`           // of the workspace, or the job's ID
	By        string     `cbor:"5,keyasint,omitempty"` // empty if the cluster decided
	Reason    StopReason `cbor:"6,keyasint,omitempty"`
	Detail    string     `cbor:"7,keyasint,omitempty"`
}

// LifecycleEvents holds them oldest first.
var LifecycleEvents = DefineTable(Table[LifecycleEvent]{
	Name: "lifecycle_events", Section: 178, Level: LifecycleLevel, Backup: BackupOmit,
	Key: func(e LifecycleEvent) string { return sortableKey(uint64(e.At)) },
})

// DropLifecycleEvents removes the events that the leader has logged.
type DropLifecycleEvents struct {
	Through int64 `cbor:"1,keyasint"` // the At of the last
}

// CmdDropLifecycleEvents applies DropLifecycleEvents.
var CmdDropLifecycleEvents = DefineCommand(178, "drop_lifecycle_events", LifecycleLevel, func(tx *Tx, c *DropLifecycleEvents) Result {
	for e := range LifecycleEvents.Scan(tx, "", "") {
		if e.At > c.Through {
			break
		}
		LifecycleEvents.Delete(tx, LifecycleEvents.Key(e))
	}
	return Result{}
})

func (m *machine) announce(e LifecycleEvent) {
	if m.cluster.Level < LifecycleLevel || LifecycleEvents.Len(m) >= maxLifecycleEvents {
		return
	}
	e.At = m.now
	if last := m.tables.tree(LifecycleEvents.Section).Last(); last != nil {
		newest, _ := LifecycleEvents.Get(m, last.Key)
		e.At = max(e.At, newest.At+1)
	}
	LifecycleEvents.Put(m, e)
}

// actor returns who proposed the command, or "" if a node did so by itself.
func (m *machine) actor() string {
	if strings.HasPrefix(m.Principal(), "node:") {
		return ""
	}
	return m.Principal()
}

var jobEvents = map[TaskState]string{Succeeded: EventJobSucceeded, Failed: EventJobFailed, Cancelled: EventJobCancelled}
