package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
)

// restoreVolumes keeps the files of the cluster's own volumes. Tasks and workspaces are the
// backup's, and so are their holds.
func restoreVolumes(tx *Tx, own, backup View) error {
	for v := range Volumes.Scan(own, "", "") {
		v.Holder = VolumeHolder{}
		Volumes.Put(tx, v)
	}
	for saved := range Volumes.Scan(backup, "", "") {
		name := RestoredVolumeName(own, backup, saved)
		v, kept := Volumes.Get(own, saved.Namespace+"/"+name)
		if !kept {
			v = saved
			v.Name = name
			v.Left = nil
			tx.loseVolumeCopy(&v, RollbackRestored)
		}
		if name != saved.Name && tx.cluster.Level >= VolumeHistoryLevel {
			v.FormerName = saved.Name
		}
		v.Holder = saved.Holder
		if t := tx.tasks.get(v.Holder.Task); t == nil || t.state.Terminal() {
			v.Holder.Task = 0
		}
		Volumes.Put(tx, v)
	}
	for w := range volumeWaiters.Scan(tx, "", "") {
		tx.wake(w)
	}
	if renamed := renamedVolumes(own, backup); len(renamed) > 0 {
		renamed.inRows(tx, own)
	}
	return nil
}

// renameVolumesInWork makes the backup's tasks and jobs mount its volumes under their new
// names. It comes before any work is taken from the cluster, which means the cluster's volumes.
func (m *machine) renameVolumesInWork(own View) error {
	renamed := renamedVolumes(own, m.tables)
	if len(renamed) == 0 {
		return nil
	}
	changeRestored(m, own, VolumePins, renamed.inPin)
	return errors.Join(renamed.inTasks(m), renamed.inJobs(m))
}

func renamedVolumes(own, backup View) volumeNames {
	renamed := volumeNames{}
	for saved := range Volumes.Scan(backup, "", "") {
		if name := RestoredVolumeName(own, backup, saved); name != saved.Name {
			renamed[saved.Key()] = name
		}
	}
	return renamed
}

// RestoredVolumeName returns a backed-up volume's own name, unless another volume has that.
// A second restore finds the volume under the name that the first gave it.
func RestoredVolumeName(own, backup View, saved Volume) string {
	name := saved.Name
	for suffix := crc32.ChecksumIEEE(fmt.Append(nil, saved.Name, saved.CreatedAt)); ; suffix++ {
		key := saved.Namespace + "/" + name
		other, taken := Volumes.Get(own, key)
		_, inBackup := Volumes.Get(backup, key)
		free := !taken || other.CreatedAt == saved.CreatedAt
		if free && (name == saved.Name || !inBackup) {
			return name
		}
		name = fmt.Sprintf("%.45s-restored-%08x", saved.Name, suffix)
	}
}

// volumeNames has the new names of restored volumes, by their old keys.
type volumeNames map[string]string

func (names volumeNames) of(namespace, old string) string {
	return cmp.Or(names[namespace+"/"+old], old)
}

func (names volumeNames) inShape(s Shape) (_ Shape, changed bool) {
	old := s.Volumes
	s.Volumes = slices.Clone(old)
	for i, mount := range old {
		s.Volumes[i].Name = names.of(NamespaceName(s.Namespace), mount.Name)
	}
	return s, !slices.Equal(old, s.Volumes)
}

func (names volumeNames) inSpec(encoded []byte) []byte {
	var spec Spec
	if Unmarshal(encoded, &spec) != nil {
		return encoded
	}
	if shape, changed := names.inShape(spec.Shape); changed {
		spec.Shape = shape
		encoded, _ = Marshal(spec) // it was decoded from CBOR
	}
	return encoded
}

func (names volumeNames) inTasks(m *machine) (err error) {
	m.tasks.ascend(1, len(m.tasks.pages), func(t *task) bool {
		if shape, changed := names.inShape(t.shape.Shape); changed {
			encoded, _ := Marshal(shape) // it was decoded from CBOR
			err = m.replaceTaskSpec(t, encoded, names.inSpec(t.spec))
		}
		return err == nil
	})
	return err
}

func (names volumeNames) inJobs(m *machine) error {
	for j := range Jobs.Scan(m, "", "") {
		var specs [][]byte
		j.Steps = slices.Clone(j.Steps)
		for i, step := range j.Plan.Steps {
			specs = append(specs, names.inSpec(step.Spec))
			j.Steps[i].Volumes = names.inUses(j.Plan.Namespace, j.Steps[i].Volumes)
		}
		if r := m.replaceSpecs(&j, specs); r.Code != OK {
			return fmt.Errorf("rename the volumes of job %s: %w", j.ID, r.Err())
		}
		Jobs.Put(m, j)
	}
	return nil
}

func (names volumeNames) inUses(namespace string, uses []VolumeUse) []VolumeUse {
	uses = slices.Clone(uses)
	for i, use := range uses {
		uses[i].Name = names.of(namespace, use.Name)
	}
	return uses
}

func (names volumeNames) inPin(pin *VolumePin) {
	pin.Uses = names.inUses(pin.Namespace, pin.Uses)
	pin.Versions = slices.Clone(pin.Versions)
	for i, version := range pin.Versions {
		pin.Versions[i].Ref.Name = names.of(pin.Namespace, version.Ref.Name)
	}
}

func (names volumeNames) inRows(tx *Tx, own View) {
	changeRestored(tx, own, MemoryVolumes, names.inPin)
	changeRestored(tx, own, WorkspaceStates, func(w *WorkspaceState) { w.Spec = names.inSpec(w.Spec) })
	changeRestored(tx, own, WorkspaceSaves, func(s *WorkspaceSave) { s.Spec = names.inSpec(s.Spec) })
	changeRestored(tx, own, Schedules, func(s *Schedule) {
		s.Plan.Steps = slices.Clone(s.Plan.Steps)
		for i, step := range s.Plan.Steps {
			s.Plan.Steps[i].Spec = names.inSpec(step.Spec)
		}
	})
}

// changeRestored changes those rows of a table that came from the backup.
func changeRestored[Row any](tx *Tx, own View, table *Table[Row], change func(*Row)) {
	for row := range table.Scan(tx, "", "") {
		if _, had := table.Get(own, table.Key(row)); !had || table.Backup == BackupReplace {
			change(&row)
			table.Put(tx, row)
		}
	}
}

// withdrawVolumeBlobs withdraws the blobs of both states' volumes.
// A restore keeps the blobs of both states, but only some of the rows that made them private.
func withdrawVolumeBlobs(tx *Tx, own, backup View) {
	for _, view := range []View{own, backup} {
		for v := range Volumes.Scan(view, "", "") {
			for _, digest := range v.Blobs() {
				withdrawBlob(tx, v.Namespace, digest)
			}
		}
		for _, pin := range append(VolumePins.List(view, ""), MemoryVolumes.List(view, "")...) {
			for _, version := range pin.Versions {
				withdrawBlob(tx, pin.Namespace, version.Blob)
			}
		}
	}
}
