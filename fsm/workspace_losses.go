package fsm

// WorkspaceLosses says when a workspace last lost something without its user asking for that.
// Unlike a notice, it is never dismissed, so a program can check it after its work.
type WorkspaceLosses struct {
	FilesAt     int64 `cbor:"1,keyasint,omitempty"` // it went back to a save
	ProcessesAt int64 `cbor:"2,keyasint,omitempty"`
	// Unclean says that its latest start was on a copy that had no final save.
	Unclean bool `cbor:"3,keyasint,omitempty"`
}

// lossesAt returns the losses of a workspace once an attempt has opened a copy.
func (r WorkspaceRecord) lossesAt(c *OpenWorkspace) WorkspaceLosses {
	losses := r.State.Losses
	if r.Level < lossesLevel {
		return losses
	}
	losses.Unclean = r.State.Dirty && r.State.Copy.ID == c.Copy
	if r.State.Recoverable {
		return losses
	}
	leavesChanges := r.State.Dirty && r.State.Copy.ID != c.Copy
	rolledBack := leavesChanges || r.State.awaitsRollback()
	if rolledBack {
		losses.FilesAt = r.Run.StartedAt
	}
	interrupted := rolledBack || r.State.Dirty || r.State.CopyTask == c.By.Task
	meantToKeep := r.State.Memory.Image() != "" || r.State.Memory.Error != ""
	if !c.Restores && (interrupted || meantToKeep) {
		losses.ProcessesAt = r.Run.StartedAt
	}
	return losses
}

// awaitsRollback reports whether the workspace has been rolled back, and has not started since.
func (s WorkspaceState) awaitsRollback() bool { return s.Rollback.Happened() && s.Copy.ID == "" }

// noteLoss records a loss that no opening of a copy will show.
func noteLoss(tx *Tx, at *int64, lost bool) {
	if lost && tx.cluster.Level >= lossesLevel {
		*at = tx.Now()
	}
}

// putNotingRollback stores a workspace that may have been rolled back while it was not running.
// The record of the loss cannot wait for its next start, because it may be copied before that.
func (m *machine) putNotingRollback(old, next WorkspaceRecord) {
	lost := next.State.Rollback != old.State.Rollback && !next.State.Recoverable
	if lost && m.cluster.Level >= RealLossLevel {
		next.State.Losses.FilesAt = m.now
	}
	m.putWorkspace(next)
}

// recoverableAt reports whether a workspace is recoverable once an attempt has opened a copy.
// Restored processes and the unsaved changes of an earlier attempt are at stake from the start.
func (r WorkspaceRecord) recoverableAt(c *OpenWorkspace) bool {
	carriesOver := c.Restores || r.State.Dirty && r.State.Copy.ID == c.Copy
	return c.Recoverable && (r.State.Recoverable || !carriesOver)
}

// SetWorkspaceRecoverable changes WorkspaceState.Recoverable. A node clears that before a request can
// change anything, so the state knows what was at stake even if the node fails a moment later.
type SetWorkspaceRecoverable struct {
	By          WorkspaceAttempt `cbor:"1,keyasint"`
	Seq         uint64           `cbor:"2,keyasint"` // orders an attempt's commands, since one that timed out may still arrive
	Recoverable bool             `cbor:"3,keyasint,omitempty"`
}

// CmdSetWorkspaceRecoverable refuses a superseded attempt.
var CmdSetWorkspaceRecoverable = DefineCommand(187, "set_workspace_recoverable", RealLossLevel, func(tx *Tx, c *SetWorkspaceRecoverable) Result {
	w, r := c.By.find(tx)
	if r.Code != OK || c.Seq <= w.State.RecoverableSeq {
		return r
	}
	w.State.Recoverable = c.Recoverable
	w.State.RecoverableSeq = c.Seq
	WorkspaceStates.Put(tx, w.State)
	return r
})

// LossTimes are the times of a WorkspaceLosses.
type LossTimes struct {
	FilesAt     int64 `cbor:"1,keyasint,omitempty"`
	ProcessesAt int64 `cbor:"2,keyasint,omitempty"`
}

// Except leaves out the times that are also in known.
func (l LossTimes) Except(known LossTimes) LossTimes {
	if l.FilesAt == known.FilesAt {
		l.FilesAt = 0
	}
	if l.ProcessesAt == known.ProcessesAt {
		l.ProcessesAt = 0
	}
	return l
}

// UntoldLosses returns the losses of which the workspace's user has yet to be told.
func (r WorkspaceRecord) UntoldLosses() LossTimes {
	if r.Level < RealLossLevel {
		return LossTimes{}
	}
	return LossTimes{r.State.Losses.FilesAt, r.State.Losses.ProcessesAt}.Except(r.State.ToldLosses)
}

// TellWorkspaceLosses records that a workspace's user has been told of losses. A later one stays untold.
type TellWorkspaceLosses struct {
	Key       string    `cbor:"1,keyasint"`
	CreatedAt int64     `cbor:"2,keyasint"`
	Losses    LossTimes `cbor:"3,keyasint"`
}

// CmdTellWorkspaceLosses applies TellWorkspaceLosses.
var CmdTellWorkspaceLosses = DefineCommand(188, "tell_workspace_losses", RealLossLevel, func(tx *Tx, c *TellWorkspaceLosses) Result {
	w, _ := tx.findWorkspace(c.Key)
	if !w.Durable || w.CreatedAt != c.CreatedAt {
		return refuse(CodeNotFound, "workspace %.130q does not exist", c.Key)
	}
	if c.Losses.FilesAt == w.State.Losses.FilesAt {
		w.State.ToldLosses.FilesAt = c.Losses.FilesAt
	}
	if c.Losses.ProcessesAt == w.State.Losses.ProcessesAt {
		w.State.ToldLosses.ProcessesAt = c.Losses.ProcessesAt
	}
	WorkspaceStates.Put(tx, w.State)
	return Result{}
})
