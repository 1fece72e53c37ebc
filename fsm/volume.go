package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

const (
	maxVolumes         = 1000 // per namespace
	maxVolumeNameBytes = 63
)

// VolumeSharing says what the others in a volume's namespace may do with it.
type VolumeSharing uint8

// The choices. The numbers are stored.
const (
	ShareNothing VolumeSharing = iota
	ShareReading
	ShareWriting
)

// Volume is a named directory whose latest version is a save in the blob store.
// A writer changes a working copy on its node, as a workspace does.
type Volume struct {
	Namespace  string        `cbor:"1,keyasint"`
	Name       string        `cbor:"2,keyasint"`
	Owner      string        `cbor:"3,keyasint"`
	CreatedAt  int64         `cbor:"4,keyasint,omitempty"`
	LimitBytes int64         `cbor:"5,keyasint,omitempty"`
	Sharing    VolumeSharing `cbor:"6,keyasint,omitempty"`

	Blob      string `cbor:"7,keyasint,omitempty"` // "" until the first version
	Version   uint64 `cbor:"8,keyasint,omitempty"`
	UpdatedAt int64  `cbor:"9,keyasint,omitempty"`
	UpdatedBy string `cbor:"10,keyasint,omitempty"` // for people
	// Edition is the last Version that did not come from a cache. No view of an earlier one is published.
	Edition uint64 `cbor:"20,keyasint,omitempty"`

	Holder VolumeHolder `cbor:"11,keyasint,omitzero"`

	Copy      WorkspaceCopy   `cbor:"12,keyasint,omitzero"`
	Writer    VolumeWriter    `cbor:"13,keyasint,omitzero"`  // the attempt that last opened Copy
	OnGVisor  bool            `cbor:"14,keyasint,omitempty"` // Copy has owners, which the native runtime cannot use
	Dirty     bool            `cbor:"15,keyasint,omitempty"` // Copy may have changes that Blob lacks
	SaveError string          `cbor:"16,keyasint,omitempty"`
	AwaySince int64           `cbor:"17,keyasint,omitempty"` // when a writer began to wait for the node of Copy
	Left      []WorkspaceCopy `cbor:"18,keyasint,omitempty"` // earlier copies that were dirty, and await recovery
	Rollback  Rollback        `cbor:"19,keyasint,omitzero"`  // its Recovered names a volume

	History    []EarlierVersion `cbor:"135,keyasint,omitempty"` // the oldest first
	FormerName string           `cbor:"136,keyasint,omitempty"` // in the backup that it was restored from, until that is dismissed

	RestoredFrom Original `cbor:"810,keyasint,omitzero"`
}

// Key returns the volume's key in Volumes.
func (v Volume) Key() string { return v.Namespace + "/" + v.Name }

// Volumes is keyed by namespace/name.
var Volumes = DefineTable(Table[Volume]{
	Name: "volumes", Section: 191, Level: VolumeLevel, Backup: BackupMerge, Namespaced: true, Key: Volume.Key,
	Refs: func(v Volume, scan *RefScan) {
		for _, digest := range v.Blobs() {
			scan.Blob(v.Namespace, digest)
		}
	},
})

// ValidateVolumeName checks the name of a volume.
func ValidateVolumeName(name string) error {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
	if name == "" || len(name) > maxVolumeNameBytes || strings.Trim(name, allowed) != "" || name[0] == '-' {
		return fmt.Errorf("the volume name %.70q is invalid: want 1 to %d letters, digits, - and _, not starting with -", name, maxVolumeNameBytes)
	}
	return nil
}

// FindVolume returns a volume, or refuses with CodeNotFound.
func FindVolume(r Reader, namespace, name string) (Volume, Result) {
	v, ok := Volumes.Get(r, namespace+"/"+name)
	if !ok {
		return v, noVolume(name)
	}
	return v, Result{}
}

func noVolume(name string) Result {
	return refuse(CodeNotFound, "volume %.70q does not exist: see holdfast volume list", name)
}

// VolumeRef tells a volume from a later one of its name, which may be somebody else's.
type VolumeRef struct {
	Namespace string `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint"`
	CreatedAt int64  `cbor:"3,keyasint,omitempty"`
}

// Ref names the volume in a command.
func (v Volume) Ref() VolumeRef { return VolumeRef{v.Namespace, v.Name, v.CreatedAt} }

// Find returns the volume, or refuses with CodeNotFound.
func (ref VolumeRef) Find(r Reader) (Volume, Result) {
	v, result := FindVolume(r, ref.Namespace, ref.Name)
	if v.CreatedAt != ref.CreatedAt {
		return Volume{}, noVolume(ref.Name)
	}
	return v, result
}

// CreateVolume makes an empty volume for the command's principal.
type CreateVolume struct {
	Namespace  string        `cbor:"1,keyasint"`
	Name       string        `cbor:"2,keyasint"`
	LimitBytes int64         `cbor:"3,keyasint"`
	Sharing    VolumeSharing `cbor:"4,keyasint,omitempty"`
}

func (c *CreateVolume) validate() error { return ValidateVolumeName(c.Name) }

// CmdCreateVolume applies CreateVolume.
var CmdCreateVolume = DefineCommand(191, "create_volume", VolumeLevel, func(tx *Tx, c *CreateVolume) Result {
	return addVolume(tx, Volume{Namespace: c.Namespace, Name: c.Name, Owner: tx.Principal(), LimitBytes: c.LimitBytes, Sharing: c.Sharing})
})

func addVolume(tx *Tx, v Volume) Result {
	if _, exists := Volumes.Get(tx, v.Key()); exists {
		return refuse(CodeExists, "volume %q already exists", v.Name)
	}
	if len(Volumes.List(tx, v.Namespace+"/")) >= maxVolumes {
		return refuse(CodeConflict, "namespace %q has %d volumes: delete some first", v.Namespace, maxVolumes)
	}
	v.CreatedAt = tx.Now()
	Volumes.Put(tx, v)
	return tx.RequireNamespace(v.Namespace)
}

// UpdateVolume changes what it sets.
type UpdateVolume struct {
	Ref        VolumeRef      `cbor:"1,keyasint"`
	LimitBytes int64          `cbor:"2,keyasint,omitempty"`
	Sharing    *VolumeSharing `cbor:"3,keyasint,omitempty"`
	Dismiss    bool           `cbor:"4,keyasint,omitempty"` // forget the rollback, and the copies that cannot be recovered
}

// CmdUpdateVolume applies UpdateVolume.
var CmdUpdateVolume = DefineCommand(192, "update_volume", VolumeLevel, func(tx *Tx, c *UpdateVolume) Result {
	v, r := c.Ref.Find(tx)
	if r.Code != OK {
		return r
	}
	v.LimitBytes = cmp.Or(c.LimitBytes, v.LimitBytes)
	if b, _ := FindBlob(tx, v.Namespace, v.Blob); c.LimitBytes != 0 && b.Size > v.LimitBytes {
		return refuse(CodeConflict, "volume %q already has %d MiB: delete files first, or choose a larger size", v.Name, wholeMiB(uint64(b.Size)))
	}
	if c.Sharing != nil {
		v.Sharing = *c.Sharing
	}
	if c.Dismiss {
		v.Rollback = Rollback{}
		v.FormerName = ""
		v.Left = slices.DeleteFunc(slices.Clone(v.Left), func(left WorkspaceCopy) bool { return left.Kept })
	}
	Volumes.Put(tx, v)
	return Result{}
})

// CmdDeleteVolume deletes the volume of a VolumeRef, unless it is in use.
var CmdDeleteVolume = DefineCommand(193, "delete_volume", VolumeLevel, func(tx *Tx, ref *VolumeRef) Result {
	v, r := ref.Find(tx)
	if r.Code != OK {
		return r
	}
	if user := tx.userOfVolume(v); user != "" {
		return refuse(CodeConflict, "volume %q is in use by %s", v.Name, user)
	}
	Volumes.Delete(tx, v.Key())
	for _, digest := range v.Blobs() {
		releaseVersion(tx, digest, Blob{Namespace: v.Namespace})
	}
	for _, n := range tx.nodeOrder { // any of them may have unpacked it
		tx.sweepCopies(n.id)
	}
	return Result{}
})

// userOfVolume names something that mounts a volume or is going to, with what to do about it.
func (m *machine) userOfVolume(v Volume) (user string) {
	mounts := func(s *Shape) bool {
		return NamespaceName(s.Namespace) == v.Namespace && slices.ContainsFunc(s.Volumes, func(mount VolumeMount) bool { return mount.Name == v.Name })
	}
	planMounts := func(p JobPlan) bool {
		return slices.ContainsFunc(p.Steps, func(step StepPlan) bool { return mounts(&step.Template().Shape) })
	}
	for w := range WorkspaceStates.Scan(m, v.Namespace+"/", "") {
		var spec Spec
		if Unmarshal(w.Spec, &spec) == nil && mounts(&spec.Shape) {
			return "workspace " + w.Name + ": delete that first"
		}
	}
	for s := range Schedules.Scan(m, v.Namespace+"/", "") {
		if planMounts(s.Plan) {
			return "schedule " + s.Name + ": delete that first"
		}
	}
	for active := range activeJobs.Scan(m, v.Namespace+"/", "") {
		if j, _ := Jobs.Get(m, active.ID.Key()); planMounts(j.Plan) {
			return "job " + j.ID.String() + ": wait for that, or cancel it"
		}
	}
	m.tasks.ascend(1, len(m.tasks.pages), func(t *task) bool {
		if !t.state.Terminal() && mounts(&t.shape.Shape) {
			user = "task " + t.id.String() + ": wait for that, or cancel it"
		}
		return user == ""
	})
	return user
}

// PublishVolume makes a blob the next version of a volume that has no writer. It comes
// from an attempt that has the volume as a cache, or else from an edit of the version Replaces.
type PublishVolume struct {
	Ref      VolumeRef    `cbor:"1,keyasint"`
	Blob     string       `cbor:"2,keyasint"`
	By       VolumeWriter `cbor:"3,keyasint,omitzero"`
	Replaces uint64       `cbor:"4,keyasint,omitempty"`
}

// CmdPublishVolume refuses with CodeExists if another version has followed Replaces.
var CmdPublishVolume = DefineCommand(194, "publish_volume", VolumeLevel, func(tx *Tx, c *PublishVolume) Result {
	v, r := c.Ref.Find(tx)
	if r.Code != OK {
		return r
	}
	if r := v.RequireNoWriter(); r.Code != OK {
		return r
	}
	author := tx.Principal()
	fromCache := c.By != VolumeWriter{}
	if fromCache {
		t := tx.attemptWith(c.By, v, VolumeCache)
		if t == nil || t.state != Running {
			return c.By.superseded()
		}
		if mounted, _ := PinnedVersion(tx, t.view(), c.Ref); mounted.Edition != v.Edition {
			return refuse(CodeConflict, "volume %q has been changed by a writer or an upload since this view of it was made", v.Name)
		}
		author = holderFor(t.id, t.spec).String()
		tx.notePublished(t, v, c.Blob)
	} else if v.Version != c.Replaces {
		return refuse(CodeExists, "volume %q has just been changed: try again", v.Name)
	}
	if c.Blob != v.Blob {
		tx.forgetVolumeCopy(&v)
	}
	return tx.putVolumeVersion(v, c.Blob, author, fromCache)
})

// RequireNoWriter refuses with CodeConflict if a new version would compete with a writer's.
func (v Volume) RequireNoWriter() Result {
	switch {
	case v.Holder != VolumeHolder{}:
		return v.refuseSecondWriter()
	case v.Dirty:
		return v.refuseUnpublished()
	}
	return Result{}
}

func (v Volume) refuseUnpublished() Result {
	return refuse(CodeConflict, "the changes of the last writer of volume %q are not published yet: see holdfast volume get %[1]s, or give them up with holdfast volume discard %[1]s", v.Name)
}

// RequireSpace refuses a version that exceeds the volume's limit.
func (v Volume) RequireSpace(bytes int64) Result {
	if bytes <= v.LimitBytes {
		return Result{}
	}
	return refuse(CodeConflict, "volume %q would have %d MiB, and its limit is %d MiB: delete files, or run holdfast volume update %[1]s --size SIZE",
		v.Name, wholeMiB(uint64(bytes)), v.LimitBytes>>20)
}

// DiskBytes is the size of a working copy: the limit, and what a file system takes for itself.
func (v Volume) DiskBytes() int64 { return v.LimitBytes + v.LimitBytes/16 + 6<<20 }

// RequireWriterSpace is RequireSpace with a tolerance, so that a disk that was filled can be published.
func (v Volume) RequireWriterSpace(bytes int64) Result {
	if bytes <= v.DiskBytes() {
		return Result{}
	}
	return v.RequireSpace(bytes)
}

// putVolumeVersion stores a volume with a blob as its latest version.
func (m *machine) putVolumeVersion(v Volume, digest, author string, fromCache bool) Result {
	if digest != v.Blob {
		b, r := FindBlob(m, v.Namespace, digest)
		if r.Code == OK {
			r = v.RequireWriterSpace(b.Size)
		}
		if r.Code != OK {
			return r
		}
		m.retireVersion(&v, b)
		v.Blob = digest
		v.Version++
		v.UpdatedAt = m.now
		v.UpdatedBy = author
		if !fromCache {
			v.Edition = v.Version
		}
	}
	Volumes.Put(m, v)
	return Result{}
}
