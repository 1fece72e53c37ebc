package fsm

// lossesLevel is the feature level of WorkspaceLosses.
const lossesLevel = 6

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
