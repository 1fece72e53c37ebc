package fsm

import (
	"cmp"
	"slices"
)

// This file has how tasks use volumes: who holds one, where its writer may start,
// and which versions are kept for whom.

// MaxVolumeMounts bounds Shape.Volumes.
const MaxVolumeMounts = 8

const specKeyRuntime = 90

// VolumeMode is how a sandbox has a volume.
type VolumeMode uint8

// The modes. The numbers are stored.
const (
	VolumeReadOnly  VolumeMode = iota
	VolumeCache                // a private writable view, which success publishes
	VolumeReadWrite            // as its only writer
)

// VolumeMount puts a volume of the task's namespace into its sandbox.
type VolumeMount struct {
	Name   string     `cbor:"1,keyasint"`
	Target string     `cbor:"2,keyasint"`
	Mode   VolumeMode `cbor:"3,keyasint,omitempty"`
}

// VolumeHolder is who alone may write a volume: a task until it ends, or a workspace
// for as long as its spec has the volume, also while it is stopped.
type VolumeHolder struct {
	Task      TaskID `cbor:"1,keyasint,omitempty"`
	Workspace string `cbor:"2,keyasint,omitempty"`
}

// String is "" for nobody.
func (h VolumeHolder) String() string {
	switch {
	case h.Workspace != "":
		return "workspace " + h.Workspace
	case h.Task != 0:
		return "task " + h.Task.String()
	}
	return ""
}

func holderFor(id TaskID, spec []byte) VolumeHolder {
	var workspace string
	if Unmarshal(specField(spec, specKeyWorkspace), &workspace) == nil {
		return VolumeHolder{Workspace: workspace}
	}
	return VolumeHolder{Task: id}
}

func (v Volume) heldByOther(than VolumeHolder) bool {
	return v.Holder != VolumeHolder{} && v.Holder != than
}

func (v Volume) refuseSecondWriter() Result {
	advice := "wait for that, or cancel it"
	if v.Holder.Workspace != "" {
		advice = "use that workspace, or delete the workspace first"
	}
	return refuse(CodeConflict, "volume %q has one writer at a time, and %s holds it: %s", v.Name, v.Holder, advice)
}

// claimVolumes gives a holder the volumes that a shape writes. After a refusal it may have some.
func (m *machine) claimVolumes(s *Shape, holder VolumeHolder) Result {
	for _, mount := range s.Volumes {
		v, r := FindVolume(m, NamespaceName(s.Namespace), mount.Name)
		switch {
		case r.Code != OK:
			return r
		case mount.Mode != VolumeReadWrite:
			continue
		case v.heldByOther(holder):
			return v.refuseSecondWriter()
		}
		v.Holder = holder
		Volumes.Put(m, v)
	}
	return Result{}
}

// claimSubmittedVolumes is claimVolumes for tasks that are about to get the next IDs.
// Nobody could be told of a refusal of a job's task, so that claims when it is assigned.
func (m *machine) claimSubmittedVolumes(subs []submission) Result {
	before := m.tables
	for i := range subs {
		s := &subs[i].shape.Shape
		if len(s.Volumes) == 0 || s.Step.Job != 0 {
			continue
		}
		if r := m.claimVolumes(s, holderFor(m.lastTask+1+TaskID(i), subs[i].spec)); r.Code != OK {
			m.tables = before
			return r
		}
	}
	return Result{}
}

// releaseWorkspaceVolumes ends a workspace's holds.
func (m *machine) releaseWorkspaceVolumes(namespace, workspace string) {
	for v := range Volumes.Scan(m, namespace+"/", "") {
		m.releaseVolume(v, VolumeHolder{Workspace: workspace})
	}
}

// releaseTaskVolumes follows the end of a task.
func (m *machine) releaseTaskVolumes(t *task) {
	for _, v := range m.volumesWrittenBy(t) {
		m.releaseVolume(v, VolumeHolder{Task: t.id})
	}
	m.unpinVolumes(NamespaceName(t.shape.Namespace), t.id.String())
}

func (m *machine) releaseVolume(v Volume, holder VolumeHolder) {
	if v.Holder == holder {
		v.Holder = VolumeHolder{}
		Volumes.Put(m, v)
	}
}

func (m *machine) volumesWrittenBy(t *task) (written []Volume) {
	for _, mount := range t.shape.Volumes {
		v, r := FindVolume(m, NamespaceName(t.shape.Namespace), mount.Name)
		if r.Code == OK && mount.Mode == VolumeReadWrite {
			written = append(written, v)
		}
	}
	return written
}

// volumePlacement decides where a task may start as far as one volume is concerned.
// Unless that is anywhere, it also says what the task waits for.
func (m *machine) volumePlacement(t *task, mode VolumeMode, v VolumeRecord) (_ placement, why string) {
	writes := mode == VolumeReadWrite
	sameRuntime := v.OnGVisor == onGVisor(t)
	switch {
	case writes && v.heldByOther(holderFor(t.id, t.spec)):
		return placeLater, "is held by " + v.Holder.String()
	case v.Publishing(), writes && v.Dirty && v.WriterStopping:
		return placeLater, "is about to get the changes of its last writer"
	case !writes || !v.Dirty:
		return placeAnywhere, ""
	case !v.Home.Up():
		return placeAfterWait, "may have changes on a node that is down; unless that returns soon, they are left behind"
	case sameRuntime: // its user may have to delete files before it can be saved
		return placeAtHome, "has changes that cannot be saved, so its writer needs node " + v.Home.Name
	}
	return placeLater, "has changes that cannot be saved, and that only a writer on the other runtime can open: " + v.SaveError
}

func onGVisor(t *task) bool { return specField(t.spec, specKeyRuntime) != nil }

// nodeForVolumes reports whether a task's volumes let it start, and returns the node
// on which it must, if any.
func (m *machine) nodeForVolumes(t *task) (required *node, ready bool) {
	ready = true
	for _, mount := range t.shape.Volumes {
		v, _ := FindVolume(m, NamespaceName(t.shape.Namespace), mount.Name) // the attempt reports a missing one
		var awaySince int64
		switch where, _ := m.volumePlacement(t, mount.Mode, m.joinVolume(v)); where {
		case placeAnywhere:
			continue
		case placeLater:
			ready = false
			continue
		case placeAtHome:
			home := m.nodes[v.Copy.Node]
			ready = ready && (required == nil || required == home) && m.hasCapacity(home, &t.shape.Shape)
			required = home
		case placeAfterWait:
			awaySince = cmp.Or(v.AwaySince, m.now)
			ready = ready && durationBetween(awaySince, m.now) >= m.waitForHome(t, v.Copy.Node, awaySince)
		}
		if v.AwaySince != awaySince {
			v.AwaySince = awaySince
			Volumes.Put(m, v)
		}
	}
	return required, ready
}

// placeWithVolumes corrects the choice of a node, which is nil if the task must wait.
// If the task then fits, it holds the volumes that it writes.
func (m *machine) placeWithVolumes(t *task, chosen *node, fits bool) (*node, bool) {
	required, ready := m.nodeForVolumes(t)
	if !ready || chosen == nil {
		return nil, false
	}
	if required != nil {
		if required != chosen && m.workspaceOf(t).UnsavedOnDisk() {
			return nil, false // the leader saves the workspace's own files first
		}
		chosen, fits = required, true
	}
	if fits {
		m.claimVolumes(&t.shape.Shape, holderFor(t.id, t.spec)) // the attempt reports a missing one
	}
	return chosen, fits
}

// AwaitedVolume says which volume a queued task waits for and why, or returns "".
func (s *State) AwaitedVolume(id TaskID) string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := s.m.tasks.get(id)
	if t == nil {
		return ""
	}
	for _, mount := range t.shape.Volumes {
		v, _ := FindVolume(s.m, NamespaceName(t.shape.Namespace), mount.Name)
		if _, why := s.m.volumePlacement(t, mount.Mode, s.m.joinVolume(v)); why != "" {
			return "volume " + v.Name + " " + why
		}
	}
	return ""
}

// VolumeVersion is what a mount shows.
type VolumeVersion struct {
	Ref     VolumeRef `cbor:"1,keyasint"`
	Blob    string    `cbor:"2,keyasint,omitempty"`
	Edition uint64    `cbor:"3,keyasint,omitempty"` // of the volume, when the mount was first made
}

// VolumePin keeps versions from being collected.
type VolumePin struct {
	Namespace string          `cbor:"1,keyasint"`
	User      string          `cbor:"2,keyasint"`
	Versions  []VolumeVersion `cbor:"3,keyasint,omitempty"`
}

func (p VolumePin) key() string { return p.Namespace + "/" + p.User }

// Version returns what is pinned of a volume.
func (p VolumePin) Version(ref VolumeRef) (_ VolumeVersion, pinned bool) {
	for _, version := range p.Versions {
		if version.Ref == ref {
			return version, true
		}
	}
	return VolumeVersion{}, false
}

var (
	// VolumePins has the versions of unfinished tasks and jobs, whose IDs are the users.
	VolumePins = DefineTable(Table[VolumePin]{Name: "volume_pins", Section: 192, Level: VolumeLevel, Backup: BackupReplace, Key: VolumePin.key})
	// MemoryVolumes has the versions that memory images were made on. Their digests are the users.
	MemoryVolumes = DefineTable(Table[VolumePin]{Name: "memory_volumes", Section: 193, Level: VolumeLevel, Backup: BackupMerge, Key: VolumePin.key})
)

// PinnedVersion returns what a task or its job has pinned of a volume.
func PinnedVersion(r Reader, t *TaskView, ref VolumeRef) (_ VolumeVersion, pinned bool) {
	own, _ := VolumePins.Get(r, ref.Namespace+"/"+t.ID.String())
	if version, pinned := own.Version(ref); pinned {
		return version, true
	}
	job, _ := VolumePins.Get(r, ref.Namespace+"/"+t.Shape.Step.Job.String())
	return job.Version(ref)
}

// PinVolumes chooses the versions that an attempt reads. A task keeps those of its earlier
// attempts and of its job, but a cache is always the latest.
type PinVolumes struct {
	By     VolumeWriter `cbor:"1,keyasint"`
	Memory string       `cbor:"2,keyasint,omitempty"` // the image that it starts from, whose versions come first
}

// CmdPinVolumes refuses a superseded attempt.
var CmdPinVolumes = DefineCommand(195, "pin_volumes", VolumeLevel, func(tx *Tx, c *PinVolumes) Result {
	t := tx.tasks.get(c.By.Task)
	if t == nil || t.state != Running || t.attempt != c.By.Attempt {
		return c.By.superseded()
	}
	namespace := NamespaceName(t.shape.Namespace)
	image, _ := MemoryVolumes.Get(tx, namespace+"/"+c.Memory)
	for _, mount := range t.shape.Volumes {
		v, r := FindVolume(tx, namespace, mount.Name)
		if r.Code != OK {
			return r
		}
		saved, inImage := image.Version(v.Ref())
		_, pinned := PinnedVersion(tx, t.view(), v.Ref())
		switch {
		case mount.Mode == VolumeReadWrite:
		case inImage:
			tx.pinVolume(t.id.String(), saved)
		case mount.Mode == VolumeCache || !pinned:
			tx.pinVolume(tx.pinUser(t, v.Name), VolumeVersion{v.Ref(), v.Blob, v.Edition})
		}
	}
	return Result{}
})

// pinUser returns the ID of a task's job, unless that writes the volume: its later steps
// must see what the earlier ones wrote.
func (m *machine) pinUser(t *task, volume string) string {
	j, inJob := Jobs.Get(m, t.shape.Step.Job.Key())
	writes := func(step StepPlan) bool {
		return slices.ContainsFunc(step.Template().Shape.Volumes, func(mount VolumeMount) bool { return mount.Name == volume && mount.Mode != VolumeReadOnly })
	}
	if !inJob || j.State.Terminal() || slices.ContainsFunc(j.Plan.Steps, writes) {
		return t.id.String()
	}
	return j.ID.String()
}

func (m *machine) pinVolume(user string, version VolumeVersion) {
	pin := VolumePin{Namespace: version.Ref.Namespace, User: user}
	old, _ := VolumePins.Get(m, pin.key())
	others := slices.DeleteFunc(slices.Clone(old.Versions), func(v VolumeVersion) bool { return v.Ref == version.Ref })
	pin.Versions = append(others, version)
	VolumePins.Put(m, pin)
}

// unpinVolumes also lets the versions that have been replaced meanwhile leave the quota.
func (m *machine) unpinVolumes(namespace, user string) {
	pin, exists := VolumePins.Get(m, namespace+"/"+user)
	if !exists {
		return
	}
	VolumePins.Delete(m, pin.key())
	for _, version := range pin.Versions {
		if v, _ := version.Ref.Find(m); v.Blob != version.Blob {
			expireBlob(m, namespace+"/"+version.Blob)
		}
	}
}
