package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// tablesWithoutRefs keep nothing in the blob store by themselves.
var tablesWithoutRefs = []string{
	// The collector releases these by age, and keeps the blobs of the rest.
	"archive_segments", "task_files",
	// The row of a job, a workspace or a save decides what is kept of these.
	"agent_programs", "job_tasks", "memory_images", "memory_volumes", "templates",
	// These describe blobs, which they must not keep.
	"awaited_chunks", "blobs",

	"alerts", "archiver", "backup_faults", "bindings", "blob_keys", "blob_usage", "ca_rotation", "checkpoints", "claims", "clock",
	"drain_windows", "failing_owners", "failing_units", "former_images", "former_owners", "gang_runs", "grades", "held_units",
	"held_work", "hidden_dirs", "host_keys", "inherited_settings", "job_ledger", "key_status", "keyring", "ledger", "lifecycle_events",
	"lingering_attempts", "lockouts", "namespaces", "node_disks", "node_notes", "past_tokens", "past_users", "pending_namespaces",
	"policy_history", "pools", "preemptors", "preview_revocations", "process_results", "prunings", "recalls", "redeemed_codes",
	"refused_identities", "refused_services", "repeated_losses", "restoration", "restore_parts", "roles", "secret_totals", "secrets",
	"sessions", "settings", "settings_history", "srun_step_totals", "srun_steps", "successions", "suspensions", "task_commands",
	"token_origins", "token_usage", "tokens", "tried_nodes", "unfinished jobs", "unfinished_uploads", "users", "volume_waiters",
	"worker_attempts", "worker_nodes", "workspace_ends", "workspace_header_rules",
}

// refList has digests and task IDs. Those of namespaces other than "ns" have that as a prefix.
type refList []string

func (l *refList) Blob(namespace, digest string) {
	if digest != "" {
		*l = append(*l, strings.TrimPrefix(namespace+"/"+digest, "ns/"))
	}
}

func (l *refList) Outputs(namespace string, task TaskID) {
	if task != 0 {
		l.Blob(namespace, task.String())
	}
}

const (
	refsNow = int64(30 * 24 * time.Hour)
	// What refsSpec refers to.
	inputRefs     = "input t90 "
	otherSpecRefs = "stdin image records content from "
	specRefs      = inputRefs + otherSpecRefs
)

func refsSpec() []byte {
	encoded, _ := Marshal(Spec{
		Shape: Shape{Namespace: "ns"}, Outputs: []string{"out"}, StdinBlob: "stdin", Inputs: []Input{{Blob: "input"}, {Task: 90}},
		Image: &Image{Blob: "image"}, Items: &Items{Records: "records", Content: []string{"content"}}, Save: &TaskSave{Blob: "from"},
	})
	return encoded
}

// putRefsJob adds j1, whose task t1 resumes from t2, and whose step reads the outputs of t3 in the expired job j2.
func putRefsJob(tx *Tx, state TaskState, age time.Duration) {
	step := StepPlan{Spec: refsSpec(), Lines: "lines", Keys: "keys", Sources: []StepRef{{Job: 2}}}
	Jobs.Put(tx, Job{ID: 1, State: state, FinishedAt: refsNow - int64(age), Plan: JobPlan{Namespace: "ns", Steps: []StepPlan{step}}})
	jobPages.Put(tx, jobPage{Step: StepRef{Job: 1}, Tasks: []JobTask{{ID: 1, Resumes: &ResumeFrom{Latest: 2}}}})
	putExpiredJob(tx)
}

// putExpiredJob adds j2, with t3 in its first step and t4 in its last.
func putExpiredJob(tx *Tx) {
	steps := []StepPlan{{Spec: refsSpec(), Keys: "first-keys"}, {Spec: refsSpec(), Keys: "last-keys"}}
	Jobs.Put(tx, Job{ID: 2, State: Succeeded, Plan: JobPlan{Namespace: "ns", Steps: steps}, Steps: make([]StepProgress, len(steps))})
	jobPages.Put(tx, jobPage{Step: StepRef{2, 0}, Tasks: []JobTask{{ID: 3}}})
	jobPages.Put(tx, jobPage{Step: StepRef{2, 1}, Tasks: []JobTask{{ID: 4}}})
}

// putRefsMemory adds two agent programs, and an image "memory" that needs the first, and a version of a volume.
func putRefsMemory(tx *Tx) {
	AgentPrograms.Put(tx, AgentProgram{Digest: "a", Blob: "agent"})
	AgentPrograms.Put(tx, AgentProgram{Digest: "b", Blob: "other-agent"})
	MemoryImages.Put(tx, MemoryImage{Namespace: "ns", Blob: "memory", Agent: "a"})
	MemoryVolumes.Put(tx, refsPin(tx, "memory"))
}

// refsPin pins a version of a new volume, and one of a deleted namesake.
func refsPin(tx *Tx, user string) VolumePin {
	v := Volume{Namespace: "ns", Name: "v", CreatedAt: 2}
	Volumes.Put(tx, v)
	return VolumePin{Namespace: "ns", User: user, Versions: []VolumeVersion{{Ref: v.Ref(), Blob: "pinned"}, {Ref: VolumeRef{"ns", "v", 1}, Blob: "deleted"}}}
}

type refsCase struct {
	table, name string
	put         func(*Tx)
	want        string
}

var refsCases = []refsCase{
	{"images", "an image", func(tx *Tx) { Images.Put(tx, ImportedImage{Namespace: "ns", Blob: "layers"}) }, "layers"},
	{"volumes", "every version", func(tx *Tx) {
		Volumes.Put(tx, Volume{Namespace: "ns", Blob: "latest", History: []EarlierVersion{{Blob: "earlier"}}})
	}, "latest earlier"},
	{"volume_pins", "of a volume that exists", func(tx *Tx) { VolumePins.Put(tx, refsPin(tx, "t1")) }, "pinned"},

	{"workspaces", "the last save", func(tx *Tx) { Workspaces.Put(tx, Workspace{Namespace: "ns", Blob: "save"}) }, "save"},
	{"workspace_states", "before a save", func(tx *Tx) { WorkspaceStates.Put(tx, WorkspaceState{Namespace: "ns", Spec: refsSpec()}) }, specRefs},
	{"workspace_states", "after a save", func(tx *Tx) {
		WorkspaceStates.Put(tx, WorkspaceState{Namespace: "ns", Spec: refsSpec(), InputsSaved: true})
	}, otherSpecRefs},
	{"workspace_states", "a memory image", func(tx *Tx) {
		putRefsMemory(tx)
		WorkspaceStates.Put(tx, WorkspaceState{Namespace: "ns", Memory: WorkspaceMemory{Blob: "memory"}})
	}, "memory pinned _cluster/agent"},
	{"workspace_states", "a memory image that names no agent", func(tx *Tx) {
		putRefsMemory(tx)
		WorkspaceStates.Put(tx, WorkspaceState{Namespace: "ns", Memory: WorkspaceMemory{Blob: "old"}})
	}, "old _cluster/agent _cluster/other-agent"},
	{"workspace_states", "a stale memory image", func(tx *Tx) {
		putRefsMemory(tx)
		WorkspaceStates.Put(tx, WorkspaceState{Namespace: "ns", Memory: WorkspaceMemory{Blob: "memory", Stale: true}})
	}, ""},
	{"workspace_saves", "with processes", func(tx *Tx) {
		putRefsMemory(tx)
		WorkspaceSaves.Put(tx, WorkspaceSave{Namespace: "ns", Blob: "save", Spec: refsSpec(), Memory: "memory"})
	}, otherSpecRefs + "save memory pinned _cluster/agent"},

	{"schedules", "its plan and its source", func(tx *Tx) {
		putExpiredJob(tx)
		step := StepPlan{Spec: refsSpec(), Lines: "lines", Keys: "keys", Sources: []StepRef{{Job: 2}}}
		Schedules.Put(tx, Schedule{Plan: JobPlan{Namespace: "ns", Steps: []StepPlan{step}}, Source: &ScheduleSource{Job: "json", Blobs: []string{"named"}}})
	}, specRefs + "lines keys first-keys t3 json named"},

	{"jobs", "running", func(tx *Tx) { putRefsJob(tx, Running, 2*keepForRetry) }, specRefs + "lines keys t1 t2 first-keys t3"},
	{"jobs", "to retry", func(tx *Tx) { putRefsJob(tx, Failed, keepForRetry-1) }, specRefs + "lines keys t1 t2 first-keys t3"},
	{"jobs", "too old to retry", func(tx *Tx) { putRefsJob(tx, Failed, keepForRetry) }, ""},
	{"jobs", "to download", func(tx *Tx) { putRefsJob(tx, Succeeded, keepForDownload) }, "keys t1 t2"},
	{"jobs", "too old to download", func(tx *Tx) { putRefsJob(tx, Succeeded, keepForDownload+1) }, ""},
	{"jobs", "a late step", func(tx *Tx) {
		putExpiredJob(tx)
		late := StepPlan{
			Late:  &Late{Inputs: []Input{{Blob: "directory"}}, Former: &StepElements{Lines: "former-lines"}},
			Needs: []Need{{List: true, Step: 0}, {List: true, Job: 2}, {List: true, Task: 7}, {Task: 8}},
		}
		Jobs.Put(tx, Job{ID: 1, State: Running, Plan: JobPlan{Namespace: "ns", Steps: []StepPlan{{}, late}}})
		jobPages.Put(tx, jobPage{Step: StepRef{1, 0}, Tasks: []JobTask{{ID: 5}}})
		jobPages.Put(tx, jobPage{Step: FormerStep(StepRef{1, 1}), Tasks: []JobTask{{ID: 6}}})
	}, "directory former-lines last-keys t4 t5 t6 t7"},
}

// guards P14
func TestTablesKeepWhatTheirRowsNeed(t *testing.T) {
	for _, c := range refsCases {
		tx := new(Tx)
		c.put(tx)
		var got refList
		tx.View().AddRefs(&got, refsNow)
		slices.Sort(got)
		want := slices.Sorted(strings.FieldsSeq(c.want))
		if got = slices.Compact(got); !slices.Equal(got, want) {
			t.Errorf("%s, %s: keeps %q, want %q", c.table, c.name, got, want)
		}
	}
}

func TestEveryTableDeclaresItsRefs(t *testing.T) {
	const firstTestSection = 200
	for _, def := range tableDefs[:firstTestSection] {
		if def == nil {
			continue
		}
		listed := slices.Contains(tablesWithoutRefs, def.name)
		tested := slices.ContainsFunc(refsCases, func(c refsCase) bool { return c.table == def.name })
		switch {
		case def.refs == nil && !listed:
			t.Errorf("table %s: set Refs if its rows refer to blobs or outputs, which are otherwise collected; if not, list it in tablesWithoutRefs", def.name)
		case def.refs != nil && (listed || !tested):
			t.Errorf("table %s has Refs, so it belongs in refsCases, and not in tablesWithoutRefs", def.name)
		}
	}
}
