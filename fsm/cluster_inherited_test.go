package fsm

import (
	"slices"
	"testing"
)

func TestRestoreHoldsOutwardSettings(t *testing.T) {
	source, drill := newLatestRig(t, Limits{}), newLatestRig(t, Limits{})
	source.ok(CmdChangeSettings, ChangeSettings{Set: []Setting{{"alerts.sinks", "1"}, {"backup.keep", "2"}, {"backup.s3", "3"}, {"storage.s3", "4"}}})
	drill.ok(CmdChangeSettings, ChangeSettings{Set: []Setting{{"storage.s3", "5"}}})
	expect := func(r *rig, inForce []Setting, held ...string) {
		t.Helper()
		if got := LatestRevision(r.s, SettingsHistory).Settings; !slices.Equal(got, inForce) || !slices.Equal(SettingValues.List(r.s, ""), inForce) {
			t.Errorf("in force: %v; latest version: %v; want %v", SettingValues.List(r.s, ""), got, inForce)
		}
		if got := HeldSettings(r.s); !slices.Equal(got, held) {
			t.Errorf("held: %v, want %v", got, held)
		}
	}
	restore := func(into, from *rig) {
		t.Helper()
		if err := into.restoreBackupOf(from); err != nil {
			t.Fatal(err)
		}
	}

	restore(drill, source)
	expect(drill, []Setting{{"backup.keep", "2"}, {"storage.s3", "5"}}, "alerts.sinks", "backup.s3")
	if s, _ := InheritedSettings.Get(drill.s, "storage.s3"); s.JSON != "4" {
		t.Errorf("the bucket that has the restored content: %+v", s)
	}

	third := newLatestRig(t, Limits{})
	restore(third, drill)
	expect(third, []Setting{{"backup.keep", "2"}}, "alerts.sinks", "backup.s3", "storage.s3")

	drill.ok(CmdChangeSettings, ChangeSettings{Set: []Setting{{"alerts.sinks", ""}, {"backup.s3", "3"}}})
	expect(drill, []Setting{{"backup.keep", "2"}, {"backup.s3", "3"}, {"storage.s3", "5"}})

	own := SettingValues.List(source.s, "")
	restore(source, source)
	expect(source, own)
}

func TestRestoreHoldsTheOutputsOfAnotherCluster(t *testing.T) {
	planOf := func(spec []byte) JobPlan {
		return JobPlan{Namespace: "default", Steps: []StepPlan{{Name: "a", Spec: spec}}}
	}
	for kind, add := range map[string]func(*rig, []byte){
		"task":     func(r *rig, spec []byte) { r.ok(CmdSubmit, Submit{Tasks: []Submission{{Spec: spec}}}) },
		"job":      func(r *rig, spec []byte) { r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(spec)}) },
		"schedule": func(r *rig, spec []byte) { Schedules.Put(r.s.m, Schedule{Name: "s", Plan: planOf(spec)}) },
	} {
		source, drill := newLatestRig(t, Limits{}), newLatestRig(t, Limits{})
		drill.s.m.cluster.ID = "drill"
		spec, _ := Marshal(Spec{Command: []string{"true"}, OutputTo: &OutputTo{URL: "s3://lab/out/", Cluster: source.s.m.cluster.ID}})
		add(source, spec)
		UploadBatches.Put(source.s.m, UploadBatch{Namespace: "default", Names: []string{"a"}, Uploads: []string{"u"}})
		if err := source.restoreBackupOf(source); err != nil || len(HeldSettings(source.s)) > 0 {
			t.Errorf("its own %s: holds %q: %v", kind, HeldSettings(source.s), err)
		}

		source.ok(CmdChangeSettings, ChangeSettings{Set: []Setting{{RestoredOutputsSetting, "true"}}}) // from its own take-over
		if err := drill.restoreBackupOf(source); err != nil {
			t.Fatal(err)
		}
		if held, _ := InheritedSettings.Get(drill.s, RestoredOutputsSetting); !held.Held || held.JSON != "true" || SettingValues.Len(drill.s) > 0 {
			t.Errorf("%s: holds %+v, and uses %v", kind, held, SettingValues.List(drill.s, ""))
		}
		if UploadBatches.Len(drill.s) > 0 {
			t.Errorf("%s: the drill would abort the original's uploads", kind)
		}
	}
}

func TestBackupFaults(t *testing.T) {
	r := newLatestRig(t, Limits{})
	r.ok(CmdSetBackupFault, BackupFault{Target: BackupSnapshot, Node: "removed", Error: "full"})
	r.ok(CmdSetBackupFault, BackupFault{Target: BackupBucket, Node: "removed", Error: "refused"})
	first, _ := BackupFaults.Get(r.s, BackupBucket)
	r.ok(CmdSetBackupFault, BackupFault{Target: BackupBucket, Node: "n1", Error: "timeout"})
	want := BackupFault{Target: BackupBucket, Node: "n1", Since: first.Since, Error: "timeout"}
	if got := BackupFaults.List(r.s, ""); first.Since == 0 || !slices.Equal(got, []BackupFault{want}) {
		t.Errorf("after a change of leader: %+v", got)
	}
	r.ok(CmdSetBackupFault, BackupFault{Target: BackupBucket, Node: "n1"})
	if got := BackupFaults.List(r.s, ""); len(got) > 0 {
		t.Errorf("after a good backup: %+v", got)
	}
}
