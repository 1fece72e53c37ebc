package fsm

import (
	"cmp"
	"slices"
)

// This file has the commands that apply the rules of volume_workingcopy.go to volumes.

// VolumeWriter names an attempt that has volumes.
type VolumeWriter struct {
	Task    TaskID `cbor:"1,keyasint,omitempty"`
	Attempt uint32 `cbor:"2,keyasint,omitempty"`
}

func (w VolumeWriter) superseded() Result {
	return refuse(CodeConflict, "attempt %d of task %s is no longer running", w.Attempt, w.Task)
}

// attemptWith returns the task if the attempt is its latest, and mounts a volume in a mode.
func (m *machine) attemptWith(by VolumeWriter, v Volume, mode VolumeMode) *task {
	t := m.tasks.get(by.Task)
	if t == nil || t.attempt != by.Attempt || NamespaceName(t.shape.Namespace) != v.Namespace {
		return nil
	}
	if !slices.ContainsFunc(t.shape.Volumes, func(mount VolumeMount) bool { return mount.Name == v.Name && mount.Mode == mode }) {
		return nil
	}
	return t
}

// VolumeRecord joins all that the state knows of one volume at one moment.
type VolumeRecord struct {
	Volume
	Home           NodeView // the node of Copy; zero if there is none
	WriterRuns     bool     // Writer is the current attempt of its task
	WriterStopping bool     // it is not, but its node has yet to report its end
}

// NeedsRescue reports whether a live node has changes that no attempt is going to save.
func (v VolumeRecord) NeedsRescue() bool {
	return v.Dirty && !v.WriterRuns && !v.WriterStopping && v.Home.Up()
}

// Publishing reports whether the changes of a writer that has ended are worth waiting for.
func (v VolumeRecord) Publishing() bool {
	return v.Dirty && !v.WriterRuns && v.Home.Up() && v.SaveError == ""
}

// Volume returns the record of the volume with a key.
func (s *State) Volume(key string) (VolumeRecord, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	v, ok := Volumes.Get(s.m, key)
	return s.m.joinVolume(v), ok
}

// Volumes returns the records of the volumes whose keys have a prefix, in key order.
func (s *State) Volumes(prefix string) (records []VolumeRecord) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for v := range Volumes.Scan(s.m, prefix, "") {
		records = append(records, s.m.joinVolume(v))
	}
	return records
}

func (m *machine) joinVolume(v Volume) VolumeRecord {
	r := VolumeRecord{Volume: v}
	home := m.nodes[v.Copy.Node]
	if home == nil {
		return r
	}
	r.Home = m.nodeView(home)
	t := m.attemptWith(v.Writer, v, VolumeReadWrite)
	r.WriterRuns = t != nil && t.state == Running && t.node == home
	r.WriterStopping = slices.ContainsFunc(home.stopping, func(a stoppingAttempt) bool { return v.Writer == VolumeWriter{a.Task, a.Attempt} })
	return r
}

// sweepCopies has the leader look for what a node no longer needs.
func (m *machine) sweepCopies(id NodeID) {
	if id != "" {
		m.changes = append(m.changes, Change{Kind: ChangeCopies, Node: id})
	}
}

// forgetVolumeCopy makes the next writer start from the latest version.
func (m *machine) forgetVolumeCopy(v *Volume) {
	m.sweepCopies(v.Copy.Node)
	v.setCopies(v.Copies().forgotten())
	v.Writer = VolumeWriter{}
	v.SaveError = ""
}

// loseVolumeCopy is forgetVolumeCopy that announces what a dirty copy takes with it.
func (m *machine) loseVolumeCopy(v *Volume, cause RollbackCause) {
	if v.Dirty {
		m.sweepCopies(v.Copy.Node)
		v.setCopies(v.Copies().lost(cause, v.UpdatedAt))
	}
	m.forgetVolumeCopy(v)
}

// OpenVolume makes a copy the current one, before any command can change it.
type OpenVolume struct {
	Ref  VolumeRef    `cbor:"1,keyasint"`
	By   VolumeWriter `cbor:"2,keyasint"`
	Copy string       `cbor:"3,keyasint"`
	From string       `cbor:"4,keyasint,omitempty"` // the latest version when the attempt asked
}

func (c *OpenVolume) validate() error { return validateText("copy", c.Copy, 1, maxNameBytes) }

// CmdOpenVolume has a Result.Count of 1 if it rolls the volume back.
var CmdOpenVolume = DefineCommand(196, "open_volume", VolumeLevel, func(tx *Tx, c *OpenVolume) Result {
	v, r := c.Ref.Find(tx)
	t := tx.attemptWith(c.By, v, VolumeReadWrite)
	switch {
	case r.Code != OK:
		return r
	case t == nil || t.state != Running || v.Holder != holderFor(t.id, t.spec):
		return c.By.superseded()
	case v.Writer == c.By && v.Copy.ID == c.Copy: // a repeated request
		return r
	case v.Blob != c.From:
		return refuse(CodeConflict, "volume %q has just got the changes of its last writer", v.Name)
	}
	if v.Copy.ID != c.Copy {
		if v.Dirty {
			r.Count = 1
			v.setCopies(v.Copies().abandoned(v.Blob))
		}
		cause := RollbackInterrupted
		if v.Copy.Node == t.node.id {
			cause = RollbackDamaged
		}
		tx.loseVolumeCopy(&v, cause)
	}
	v.setCopies(v.Copies().opened(c.Copy, t.node.id))
	v.Writer = c.By
	v.OnGVisor = onGVisor(t)
	tx.noteUse(t.id.String(), v, func(use *VolumeUse, again bool) { *use = VolumeUse{Name: v.Name, Read: v.Version, Continued: again} })
	Volumes.Put(tx, v)
	return r
})

// SaveVolume records a save of the current copy, or why one failed.
type SaveVolume struct {
	Ref     VolumeRef    `cbor:"1,keyasint"`
	By      VolumeWriter `cbor:"2,keyasint"`           // the attempt that had opened the copy when it was read
	Blob    string       `cbor:"3,keyasint,omitempty"` // "" keeps the latest version
	Error   string       `cbor:"4,keyasint,omitempty"` // instead of Blob, or what Blob lacks
	Final   bool         `cbor:"5,keyasint,omitempty"` // the sandbox has ended
	Rescue  bool         `cbor:"6,keyasint,omitempty"` // the leader has read the copy, and not that attempt
	Missing bool         `cbor:"7,keyasint,omitempty"` // with Rescue: the node no longer has it
}

func (c *SaveVolume) validate() error { return validateSaveError(c.Error) }

// CmdSaveVolume takes the save of an attempt that runs, or is stopping after it was
// cancelled. It takes the leader's only while there is no such attempt.
var CmdSaveVolume = DefineCommand(197, "save_volume", VolumeLevel, func(tx *Tx, c *SaveVolume) Result {
	v, r := c.Ref.Find(tx)
	if r.Code != OK {
		return r
	}
	t := tx.attemptWith(c.By, v, VolumeReadWrite)
	live := tx.joinVolume(v).WriterRuns || t != nil && tx.stopping(t)
	digest := cmp.Or(c.Blob, v.Blob)
	switch {
	case v.Writer != c.By || live == c.Rescue || !v.Dirty && digest != v.Blob:
		return c.By.superseded()
	case !v.Dirty: // a repeated request
		return r
	case c.Missing:
		tx.loseVolumeCopy(&v, RollbackDamaged)
	default:
		v.setCopies(v.Copies().saved(c.Final, c.Error))
		v.AwaySince = 0
	}
	author := VolumeHolder{Task: c.By.Task}
	if t != nil {
		author = holderFor(t.id, t.spec)
		tx.notePublished(t, v, digest)
	}
	return tx.putVolumeVersion(v, digest, author.String(), false)
})

// CmdRecoverVolume settles a copy in Volume.Left. Its files become a volume of their own.
var CmdRecoverVolume = DefineCommand(198, "recover_volume", VolumeLevel, func(tx *Tx, c *RecoverWorkspace) Result {
	v, _ := Volumes.Get(tx, c.Key)
	if !v.Copies().awaitsRecovery(c.Copy) {
		return Result{}
	}
	if c.Blob != "" && !c.Same {
		b, r := FindBlob(tx, v.Namespace, c.Blob)
		if r.Code != OK {
			return r
		}
		r = addVolume(tx, Volume{
			Namespace: v.Namespace, Name: c.Name, Owner: v.Owner, LimitBytes: max(v.LimitBytes, b.Size), Sharing: v.Sharing,
			Blob: c.Blob, Version: 1, UpdatedAt: tx.Now(), UpdatedBy: "the recovery of volume " + v.Name,
		})
		if r.Code != OK {
			return r
		}
	}
	v.setCopies(v.Copies().recovered(c))
	Volumes.Put(tx, v)
	return Result{}
})

// loseVolumeCopies announces what the removal of a node has cost.
func (m *machine) loseVolumeCopies(id NodeID) {
	for v := range Volumes.Scan(m, "", "") {
		if !v.Copies().anyOn(id) {
			continue
		}
		v.Left = v.Copies().leftElsewhere(id)
		if v.Copy.Node == id {
			m.loseVolumeCopy(&v, RollbackRemoved)
		}
		Volumes.Put(m, v)
	}
}
