package fsm

import (
	"errors"
	"slices"
)

// This file has the rules of working copies, for workspaces and volumes alike. A copy is dirty
// from its opening until a complete save has followed the end of its sandbox. Leaving a dirty
// copy is announced as a rollback.

// maxLeftCopies bounds the abandoned copies of one workspace or volume. The oldest goes first.
const maxLeftCopies = 8

// Copies is what the state knows of the working copies of a workspace or a volume.
// Each stores these fields in its own row.
type Copies struct {
	Copy      WorkspaceCopy // the current one
	Dirty     bool          // Copy may have changes that the last save lacks
	SaveError string
	AwaySince int64           // when a start began to wait for the node of Copy
	Left      []WorkspaceCopy // earlier copies that were dirty, and await recovery
	Rollback  Rollback
}

// Copies returns the workspace's working copies.
func (s WorkspaceState) Copies() Copies {
	return Copies{s.Copy, s.Dirty, s.SaveError, s.AwaySince, s.Left, s.Rollback}
}

func (s *WorkspaceState) setCopies(c Copies) {
	s.Copy, s.Dirty, s.SaveError, s.AwaySince, s.Left, s.Rollback = c.Copy, c.Dirty, c.SaveError, c.AwaySince, c.Left, c.Rollback
}

// Copies returns the volume's working copies.
func (v Volume) Copies() Copies {
	return Copies{v.Copy, v.Dirty, v.SaveError, v.AwaySince, v.Left, v.Rollback}
}

func (v *Volume) setCopies(c Copies) {
	v.Copy, v.Dirty, v.SaveError, v.AwaySince, v.Left, v.Rollback = c.Copy, c.Dirty, c.SaveError, c.AwaySince, c.Left, c.Rollback
}

func (c Copies) opened(id string, node NodeID) Copies {
	c.Copy = WorkspaceCopy{ID: id, Node: node}
	c.Dirty = true
	c.AwaySince = 0
	return c
}

// saved records a save, with why it failed or what it lacks.
func (c Copies) saved(final bool, failure string) Copies {
	c.SaveError = failure
	if final && failure == "" {
		c.Dirty = false
	}
	return c
}

// forgotten makes the next start use the last save.
func (c Copies) forgotten() Copies {
	c.Copy = WorkspaceCopy{}
	c.Dirty = false
	c.AwaySince = 0
	return c
}

// lost is forgotten that announces the return to the save of a time.
func (c Copies) lost(cause RollbackCause, savedAt int64) Copies {
	unseen := c.Rollback.Happened() && !c.Rollback.Seen
	c.Rollback = Rollback{Copy: c.Copy.ID, SavedAt: savedAt, Cause: cause, BeyondCopy: cause == RollbackRestored || unseen}
	c.SaveError = ""
	return c.forgotten()
}

// abandoned has the leader recover the current copy, which a save is about to replace.
func (c Copies) abandoned(save string) Copies {
	oldest := max(0, len(c.Left)+1-maxLeftCopies)
	c.Left = append(slices.Clone(c.Left[oldest:]), WorkspaceCopy{ID: c.Copy.ID, Node: c.Copy.Node, Blob: save})
	return c
}

func (c Copies) awaitsRecovery(id string) bool {
	index := c.leftIndex(id)
	return index >= 0 && !c.Left[index].Kept
}

func (c Copies) leftIndex(id string) int {
	return slices.IndexFunc(c.Left, func(left WorkspaceCopy) bool { return left.ID == id })
}

// recovered settles a copy that awaits recovery.
func (c Copies) recovered(cmd *RecoverWorkspace) Copies {
	index := c.leftIndex(cmd.Copy)
	c.Left = slices.Clone(c.Left)
	c.Left[index].Error = cmd.Error
	if cmd.Error != "" {
		return c
	}
	if c.Rollback.Copy == cmd.Copy {
		switch {
		case !cmd.Same && cmd.Blob != "":
			c.Rollback.Recovered = cmd.Name
		case cmd.Same && !c.Rollback.BeyondCopy:
			c.Rollback = Rollback{}
		}
	}
	if cmd.Keep {
		c.Left[index].Kept = true
	} else {
		c.Left = slices.Delete(c.Left, index, index+1)
	}
	return c
}

func (c Copies) anyOn(node NodeID) bool {
	return c.Copy.Node == node || len(c.leftElsewhere(node)) < len(c.Left)
}

func (c Copies) leftElsewhere(than NodeID) []WorkspaceCopy {
	return slices.DeleteFunc(slices.Clone(c.Left), func(left WorkspaceCopy) bool { return left.Node == than })
}

func validateSaveError(text string) error {
	if len(text) > 1024 {
		return errors.New("the error is too long")
	}
	return nil
}

// Rollback records that a workspace went back to a save that may lack changes.
type Rollback struct {
	Copy      string `cbor:"1,keyasint,omitempty"`
	SavedAt   int64  `cbor:"2,keyasint,omitempty"` // 0 is the initial files
	Recovered string `cbor:"3,keyasint,omitempty"` // names the WorkspaceSave made of Copy
	Seen      bool   `cbor:"4,keyasint,omitempty"` // the workspace has been used since

	Cause RollbackCause `cbor:"5,keyasint,omitempty"`
	// BeyondCopy means that it also stands for changes that Copy never had: those that a
	// restore reverted, or those of an earlier rollback that nobody has seen.
	BeyondCopy bool `cbor:"6,keyasint,omitempty"`
}

// Happened reports whether there is a rollback to announce.
func (r Rollback) Happened() bool { return r.Copy != "" || r.Cause != RollbackInterrupted }
