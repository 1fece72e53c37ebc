package fsm

import "slices"

// RestoredOutputsSetting names the setting that lets work write to an inherited OutputTo.
const RestoredOutputsSetting = "backup.restored_outputs"

// outwardSettings say where a cluster writes and whom it notifies. In a backup they
// belong to the cluster that made it, which may still be running.
var outwardSettings = []string{"alerts.sinks", RestoredOutputsSetting, "backup.s3", "storage.s3"}

// InheritedSetting is the value that an outward setting had in a restored backup.
type InheritedSetting struct {
	Name string `cbor:"1,keyasint"`
	JSON string `cbor:"2,keyasint"`
	// Held means that nobody has decided whether this cluster uses the value. Setting
	// or unsetting the name ends that. The row stays: content may still be in its bucket.
	Held bool `cbor:"3,keyasint,omitempty"`
}

// InheritedSettings is empty except after a restore.
var InheritedSettings = DefineTable(Table[InheritedSetting]{
	Name: "inherited_settings", Section: 90, Level: 4, Key: func(s InheritedSetting) string { return s.Name },
})

// HeldSettings returns the names of the settings that a restore has held back.
func HeldSettings(r Reader) (names []string) {
	for s := range InheritedSettings.Scan(r, "", "") {
		if s.Held {
			names = append(names, s.Name)
		}
	}
	return names
}

// holdOutwardSettings keeps a backup's outward settings from taking effect.
func holdOutwardSettings(tx *Tx, own, backup View) {
	if tx.cluster.Level < InheritedSettings.Level {
		return
	}
	for _, name := range outwardSettings {
		ours, set := SettingValues.Get(own, name)
		theirs, inherited := SettingValues.Get(backup, name)
		if name == RestoredOutputsSetting { // the original needed no setting for its own work
			theirs, inherited = Setting{Name: name, JSON: "true"}, inheritsOutputs(tx)
		}
		if inherited && theirs != ours {
			InheritedSettings.Put(tx, InheritedSetting{Name: name, JSON: theirs.JSON, Held: true})
		}
		if set {
			endHold(tx, name)
		} else {
			SettingValues.Delete(tx, name)
		}
	}
}

// inheritsOutputs reports whether a task, job or schedule has an inherited OutputTo.
// Finished jobs count, because they can be retried.
func inheritsOutputs(tx *Tx) bool {
	inSpec := func(encoded []byte) bool {
		var spec Spec
		return Unmarshal(encoded, &spec) == nil && spec.OutputTo.Inherited(tx.cluster.ID)
	}
	inStep := func(step StepPlan) bool { return inSpec(step.Spec) }
	for j := range Jobs.Scan(tx, "", "") {
		if slices.ContainsFunc(j.Plan.Steps, inStep) {
			return true
		}
	}
	for s := range Schedules.Scan(tx, "", "") {
		if slices.ContainsFunc(s.Plan.Steps, inStep) {
			return true
		}
	}
	found := false
	tx.tasks.ascend(0, len(tx.tasks.pages), func(t *task) bool {
		found = !t.state.Terminal() && inSpec(t.spec)
		return !found
	})
	return found
}

func endHold(tx *Tx, name string) {
	if s, _ := InheritedSettings.Get(tx, name); s.Held {
		s.Held = false
		InheritedSettings.Put(tx, s)
	}
}
