package fsm

import (
	"fmt"
	"slices"
	"time"
)

const (
	// VolumeHistoryAge is for how long a version may be kept after it was replaced.
	VolumeHistoryAge   = 24 * time.Hour
	maxEarlierVersions = 10
)

// EarlierVersion is a version of a volume that can be restored.
type EarlierVersion struct {
	Version    uint64 `cbor:"1,keyasint"`
	Blob       string `cbor:"2,keyasint"`
	UpdatedAt  int64  `cbor:"3,keyasint,omitempty"`
	UpdatedBy  string `cbor:"4,keyasint,omitempty"`
	ReplacedAt int64  `cbor:"5,keyasint,omitempty"`
	Shrunk     bool   `cbor:"6,keyasint,omitempty"` // the next version had less than half of its size
}

// Blobs returns the digests of the latest version and of the earlier ones.
func (v Volume) Blobs() []string {
	digests := []string{v.Blob}
	for _, earlier := range v.History {
		digests = append(digests, earlier.Blob)
	}
	return digests
}

// retireVersion moves the latest version, which next is about to replace, to the history.
func (m *machine) retireVersion(v *Volume, next Blob) {
	if m.cluster.Level < VolumeHistoryLevel || v.Blob == "" {
		releaseVersion(m, v.Blob, next)
		return
	}
	old, _ := FindBlob(m, v.Namespace, v.Blob)
	v.History = append(slices.Clone(v.History), EarlierVersion{v.Version, v.Blob, v.UpdatedAt, v.UpdatedBy, m.now, next.Size < old.Size/2})
	if len(v.History) > maxEarlierVersions {
		i := leastMissed(v.History, m.now)
		releaseVersion(m, v.History[i].Blob, next)
		v.History = slices.Delete(v.History, i, i+1)
	}
}

// leastMissed returns the index of the version that leaves the smallest gap for its age, so that
// the gaps grow towards the past. The oldest and the newest stay, and so does the last
// one from before a large deletion.
func leastMissed(history []EarlierVersion, now int64) (index int) {
	beforeDeletion := -1
	for i, version := range history {
		if version.Shrunk {
			beforeDeletion = i
		}
	}
	var least int64
	for i := 1; i < len(history)-1; i++ {
		gap := history[i+1].ReplacedAt - history[i-1].ReplacedAt
		ageSeconds := max(1, (now-history[i-1].ReplacedAt)/int64(time.Second))
		if cost := gap / ageSeconds; i != beforeDeletion && (index == 0 || cost < least) {
			index, least = i, cost
		}
	}
	return index
}

// TrimVolumeHistory gives up the versions of a namespace's volumes that were replaced by a time.
type TrimVolumeHistory struct {
	Namespace  string `cbor:"1,keyasint"`
	ReplacedBy int64  `cbor:"2,keyasint"`
}

// CmdTrimVolumeHistory applies TrimVolumeHistory.
var CmdTrimVolumeHistory = DefineCommand(136, "trim_volume_history", VolumeHistoryLevel, func(tx *Tx, c *TrimVolumeHistory) Result {
	pruned := tx.cluster.Level >= WithdrawalLevel && durationBetween(c.ReplacedBy, tx.now) < VolumeHistoryAge
	trimmed := false
	for v := range Volumes.Scan(tx, c.Namespace+"/", "") {
		latest, _ := FindBlob(tx, v.Namespace, v.Blob)
		var kept []EarlierVersion
		for _, earlier := range v.History {
			if earlier.ReplacedAt > c.ReplacedBy {
				kept = append(kept, earlier)
			} else {
				releaseVersion(tx, earlier.Blob, latest)
			}
		}
		if len(kept) < len(v.History) {
			v.History = kept
			if pruned && v.RequireNoWriter().Code == OK {
				tx.forgetVolumeCopy(&v) // its base layer may be one of those versions
			}
			Volumes.Put(tx, v)
			trimmed = true
		}
	}
	if trimmed {
		for _, n := range tx.nodeOrder { // any of them may have unpacked one
			tx.sweepCopies(n.id)
		}
	}
	return Result{}
})

// RestoreVolume publishes the files of an earlier version as the next one.
type RestoreVolume struct {
	Ref     VolumeRef `cbor:"1,keyasint"`
	Version uint64    `cbor:"2,keyasint"`
}

// CmdRestoreVolume is allowed while the volume's holder does not run.
var CmdRestoreVolume = DefineCommand(137, "restore_volume", VolumeHistoryLevel, func(tx *Tx, c *RestoreVolume) Result {
	v, r := tx.findUnopenedVolume(c.Ref)
	if r.Code != OK {
		return r
	}
	i := slices.IndexFunc(v.History, func(earlier EarlierVersion) bool { return earlier.Version == c.Version })
	switch {
	case v.Dirty:
		return v.refuseUnpublished()
	case c.Version == v.Version:
		return r
	case i < 0:
		return refuse(CodeNotFound, "volume %q has no version %d: see holdfast volume history %[1]s", v.Name, c.Version)
	}
	tx.forgetVolumeCopy(&v)
	return tx.putVolumeVersion(v, v.History[i].Blob, fmt.Sprintf("%s, from version %d", tx.Principal(), c.Version), false)
})

// CmdDiscardVolumeChanges gives up the unpublished changes of the volume of a VolumeRef.
var CmdDiscardVolumeChanges = DefineCommand(138, "discard_volume_changes", VolumeHistoryLevel, func(tx *Tx, ref *VolumeRef) Result {
	v, r := tx.findUnopenedVolume(*ref)
	if r.Code == OK && v.Dirty {
		tx.forgetVolumeCopy(&v)
		Volumes.Put(tx, v)
	}
	return r
})

// findUnopenedVolume refuses a volume whose working copy an attempt has, or may be opening.
func (m *machine) findUnopenedVolume(ref VolumeRef) (Volume, Result) {
	v, r := ref.Find(m)
	holder := v.Holder.Task
	if w, isWorkspace := Workspaces.Get(m, v.Namespace+"/"+v.Holder.Workspace); isWorkspace {
		holder = w.Task
	}
	if t := m.tasks.get(holder); t != nil && t.state == Running {
		return v, refuse(CodeConflict, "%s is writing volume %q: stop it first", v.Holder, v.Name)
	}
	return v, r
}
