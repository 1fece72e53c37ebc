package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// This file has which version of a volume a task reads.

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
	Uses      []VolumeUse     `cbor:"135,keyasint,omitempty"` // from VolumeHistoryLevel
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

// addRefs adds those of the versions whose volumes still exist.
func (p VolumePin) addRefs(scan *RefScan) {
	for _, version := range p.Versions {
		if _, r := version.Ref.Find(scan.View); r.Code == OK {
			scan.Blob(p.Namespace, version.Blob)
		}
	}
}

var (
	// VolumePins has the versions of unfinished tasks, steps and jobs: see pinUsers.
	VolumePins = DefineTable(Table[VolumePin]{
		Name: "volume_pins", Section: 192, Level: VolumeLevel, Backup: BackupReplace, Key: VolumePin.key, Refs: VolumePin.addRefs,
	})
	// MemoryVolumes has the versions that memory images were made on. Their digests are the users.
	MemoryVolumes = DefineTable(Table[VolumePin]{Name: "memory_volumes", Section: 193, Level: VolumeLevel, Backup: BackupMerge, Key: VolumePin.key})
)

// pinUsers returns whose pins apply to a task, the most specific first. A gang shares those of member 0.
func pinUsers(id TaskID, s *Shape) []string {
	return []string{cmp.Or(s.Gang.First, id).String(), s.Step.pinUser(), s.Step.Job.String()}
}

func (s StepRef) pinUser() string { return fmt.Sprintf("%s/%d", s.Job, s.Step) }

// PinnedVersion returns what a task, its step or its job has pinned of a volume.
func PinnedVersion(r Reader, t *TaskView, ref VolumeRef) (_ VolumeVersion, pinned bool) {
	for _, user := range pinUsers(t.ID, t.Shape) {
		pin, _ := VolumePins.Get(r, ref.Namespace+"/"+user)
		if version, pinned := pin.Version(ref); pinned {
			return version, true
		}
	}
	return VolumeVersion{}, false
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
			user := tx.pinUser(tx.firstOf(t), v.Name)
			tx.pinVolume(user, VolumeVersion{v.Ref(), v.Blob, v.Edition})
			tx.noteUse(user, v, func(use *VolumeUse, _ bool) { use.Read = v.Version })
		}
	}
	return Result{}
})

// pinUser returns the largest group that can share a task's version of a volume, given
// that each task must see what its dependencies have published.
func (m *machine) pinUser(t *task, volume string) string {
	step := t.shape.Step
	j, inJob := Jobs.Get(m, step.Job.Key())
	switch {
	case !inJob || j.State.Terminal() || j.Plan.publishes(volume):
		return t.id.String()
	case m.cluster.Level < VolumeHistoryLevel || !m.followsWriter(j, volume):
		return j.ID.String()
	case slices.ContainsFunc(j.Plan.Steps[step.Step].Needs, func(n Need) bool { return n.Each }):
		return t.id.String()
	}
	return step.pinUser() // all that the step needs has ended
}

func (p *JobPlan) publishes(volume string) bool {
	return slices.ContainsFunc(p.Steps, func(step StepPlan) bool { return step.Template().Shape.publishes(volume) })
}

// maxFollowedJobs bounds the work of followsWriter.
const maxFollowedJobs = 64

// followsWriter reports whether a job depends, directly or not, on work that may publish a volume.
func (m *machine) followsWriter(j Job, volume string) bool {
	jobs := []JobID{j.ID}
	for i := 0; i < len(jobs); i++ {
		earlier, retained := Jobs.Get(m, jobs[i].Key())
		if !retained || len(jobs) > maxFollowedJobs || earlier.Plan.publishes(volume) {
			return true
		}
		for _, step := range earlier.Plan.Steps {
			for _, n := range step.Needs {
				if n.Task != 0 {
					t := m.tasks.get(n.Task)
					if t == nil || t.shape.publishes(volume) {
						return true
					}
					n.Job = t.shape.Step.Job
				}
				if n.Job != 0 && !slices.Contains(jobs, n.Job) {
					jobs = append(jobs, n.Job)
				}
			}
		}
	}
	return false
}

func (m *machine) unpinJobVolumes(j *Job) {
	m.unpinVolumes(j.Plan.Namespace, j.ID.String())
	for pin := range VolumePins.Scan(m, j.Plan.Namespace+"/"+j.ID.String()+"/", "") {
		m.unpinVolumes(pin.Namespace, pin.User)
	}
}

func (m *machine) pinVolume(user string, version VolumeVersion) {
	pin := VolumePin{Namespace: version.Ref.Namespace, User: user}
	old, _ := VolumePins.Get(m, pin.key())
	others := slices.DeleteFunc(slices.Clone(old.Versions), func(v VolumeVersion) bool { return v.Ref == version.Ref })
	pin.Uses = old.Uses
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
			withdrawBlob(m, namespace, version.Blob)
			expireBlob(m, namespace+"/"+version.Blob)
		}
	}
}
