package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"holdfast/fsm/internal/rowtree"
)

// What a restore does to something.
const (
	EffectRemoved  = "removed"  // the cluster has it, and will not
	EffectReverted = "reverted" // it goes back to what it was in the backup
	EffectRerun    = "rerun"    // a task or job that has started or ended since is queued again
	EffectAdded    = "added"    // only the backup has it; it may have been deleted since
	EffectKept     = "kept"     // it has ended since, and RestoreOptions.KeepEnded leaves it so
)

// maxPreviewNames bounds the names of one RestoreChange.
const maxPreviewNames = 100

// maxAccessNames replaces it for the kinds that give access, each of which an admin has to review.
const maxAccessNames = 1000

var accessKinds = []string{"users", "API tokens", "role bindings"}

// RestoreChange counts the things of one kind on which a restore has one effect.
type RestoreChange struct {
	Kind, Effect string
	Count        int
	Names        []string // of the first ones
}

type restorePreview []RestoreChange

func (p *restorePreview) note(kind, effect, name string) {
	i := slices.IndexFunc(*p, func(c RestoreChange) bool { return c.Kind == kind && c.Effect == effect })
	if i < 0 {
		i, *p = len(*p), append(*p, RestoreChange{Kind: kind, Effect: effect})
	}
	c := &(*p)[i]
	c.Count++
	limit := maxPreviewNames
	if slices.Contains(accessKinds, kind) {
		limit = maxAccessNames
	}
	if name != "" && len(c.Names) < limit {
		c.Names = append(c.Names, name)
	}
}

// PreviewRestore returns what MergePortable would change, and when the snapshot
// was taken. It compares the outcome of a real merge, so it covers every table.
func (s *State) PreviewRestore(r io.Reader) (changes []RestoreChange, savedAt int64, err error) {
	outcome, err := s.PreviewRestoreWith(r, RestoreOptions{})
	return outcome.Changes, outcome.SavedAt, err
}

// RestoreOutcome is what a restore changes.
type RestoreOutcome struct {
	SavedAt     int64
	Changes     []RestoreChange
	KeptRevoked []RestoreChange // removed from the backup by RestoreOptions.KeepRevoked
	KeptEnded   []RestoreChange
	// UnknownHistory means that the backup is not known to be this cluster's own.
	UnknownHistory bool
}

// PreviewRestoreWith is PreviewRestore for MergePortableWith.
func (s *State) PreviewRestoreWith(r io.Reader, o RestoreOptions) (RestoreOutcome, error) {
	_, outcome, err := s.merge(r, o)
	if err != nil {
		return outcome, fmt.Errorf("read portable snapshot: %w", err)
	}
	return outcome, nil
}

// merge returns the state that restoring a portable snapshot gives.
func (s *State) merge(r io.Reader, o RestoreOptions) (*machine, RestoreOutcome, error) {
	m, err := readSnapshot(r, s.limits, kindPortable)
	if err != nil {
		return nil, RestoreOutcome{}, err
	}
	outcome, backup := RestoreOutcome{SavedAt: m.now}, m.tables
	if err := s.graft(m, o, &outcome); err != nil {
		return nil, RestoreOutcome{}, err
	}
	outcome.Changes = s.changesTo(m, backup, !outcome.UnknownHistory)
	return m, outcome, nil
}

func (s *State) changesTo(m *machine, backup View, ownHistory bool) []RestoreChange {
	var p restorePreview
	s.mu.RLock()
	own, before := s.m.tables, s.m.cluster
	p.compareJobs(s.m, m, ownHistory)
	p.compareTasks(s.m, m)
	s.mu.RUnlock()
	if before.Policy != m.cluster.Policy {
		p.note("policy", EffectAdded, "")
	}
	if before.Settings != m.cluster.Settings {
		p.note("queue limits", EffectReverted, "")
	}
	for section, def := range tableDefs {
		if def != nil && def.backup != BackupOmit && !slices.Contains(bookkeeping, def.name) {
			p.compareTable(uint8(section), own, m.tables)
		}
	}
	for _, name := range mergedNamesakes(own, backup) {
		p.note("namesakes", EffectAdded, name) // the CLI warns of this kind
	}
	for _, name := range mergedNamespaces(own, backup) {
		p.note("merged namespaces", EffectAdded, name) // and of this one
	}
	order := []string{EffectRemoved, EffectReverted, EffectRerun, EffectAdded}
	slices.SortStableFunc(p, func(a, b RestoreChange) int {
		return cmp.Compare(slices.Index(order, a.Effect), slices.Index(order, b.Effect))
	})
	return p
}

// mergedNamespaces lists the namespaces that were created separately in the cluster and in the backup. A restore
// joins them, which is right if one was created again for the same tenant. Only the admin knows whether it was.
func mergedNamespaces(own, backup View) []string {
	var names []string
	for saved := range Namespaces.Scan(backup, "", "") {
		present, taken := Namespaces.Get(own, saved.Name)
		if taken && present.CreatedAt != saved.CreatedAt {
			names = append(names, saved.Name)
		}
	}
	return names
}

// View returns the tables as the snapshot has them.
func (snap *Snapshot) View() View { return snap.tables }

func (p *restorePreview) compareTasks(own, merged *machine) {
	kind := func(t *task) string {
		if t.state.Terminal() {
			return "finished tasks"
		}
		return "unfinished tasks"
	}
	// Another cluster gives the same IDs to other tasks.
	same := func(a, b *task) bool { return a != nil && a.submittedAt == b.submittedAt }
	own.tasks.ascend(0, len(own.tasks.pages), func(t *task) bool {
		if after := merged.tasks.get(t.id); !same(after, t) {
			p.note(kind(t), EffectRemoved, "")
		} else if t.state != Queued && after.state == Queued {
			p.note("tasks", EffectRerun, t.id.String())
		}
		return true
	})
	merged.tasks.ascend(0, len(merged.tasks.pages), func(t *task) bool {
		if !same(own.tasks.get(t.id), t) {
			p.note(kind(t), EffectAdded, "")
		}
		return true
	})
}

// compareJobs names the jobs of which some work is done again. That includes a job which this
// cluster once had and has deleted, since nothing says how far it got.
func (p *restorePreview) compareJobs(own, merged *machine, ownHistory bool) {
	ledger, _ := jobLedgers.Get(own, jobLedgerKey)
	for a := range activeJobs.Scan(merged, "", "") {
		j, _ := Jobs.Get(merged, a.ID.Key())
		_, retained := Jobs.Get(own, a.ID.Key())
		isGone := ownHistory && !retained && a.ID <= ledger.Last
		if isGone || runsAgain(&j, own, merged) {
			p.note("jobs", EffectRerun, j.label())
		}
	}
}

// runsAgain reports whether a restored, unfinished job has been cancelled, or repeats a task that a node has had.
func runsAgain(j *Job, own, merged *machine) bool {
	current, retained := Jobs.Get(own, j.ID.Key())
	if !retained || current.SubmittedAt != j.SubmittedAt {
		if hasEndedTask(j, own, merged) {
			return true
		}
		own = merged // only the backup knows what had begun
	} else if current.State.Terminal() {
		return true
	}
	for step := range j.Steps {
		restored := taskFinder(merged.tables, StepRef{j.ID, step})
		for position, element := range JobTasks(own, StepRef{j.ID, step}, 0) {
			t := own.tasks.get(element.ID)
			hasBegun := element.End != 0 || t != nil && (t.state == Running || own == merged && t.attempt > 0)
			if hasBegun && restored(position).End == 0 {
				return true
			}
		}
	}
	return false
}

// label is a job's ID with its name, if it has one.
func (j *Job) label() string { return strings.TrimSpace(j.ID.String() + " " + j.Plan.Name) }

// bookkeeping names the tables that only follow others.
var bookkeeping = []string{
	"blob_keys", "job_ledger", "job_tasks", "ledger", "unfinished jobs", "policy_history", "settings_history", "token_usage", "tried_nodes", "worker_attempts",
	"past_users", "srun_step_totals", "srun_steps", "task_commands",
}

func (p *restorePreview) compareTable(section uint8, own, merged View) {
	before, after := own.tree(section), merged.tree(section)
	def := tableDefs[section]
	note := func(effect string, e *rowtree.Entry) {
		kind, name := describeRow(e.Key, def.rowOf(e))
		p.note(cmp.Or(kind, strings.ReplaceAll(def.name, "_", " ")), effect, name)
	}
	for e := range before.From("") {
		if next := after.Get(e.Key); next == nil {
			note(EffectRemoved, e)
		} else if def.backup == BackupReplace && !sameRow(def.rowOf(e), def.rowOf(next)) {
			note(EffectReverted, e)
		}
	}
	for e := range after.From("") {
		if before.Get(e.Key) == nil {
			note(EffectAdded, e)
		}
	}
}

func sameRow(a, b any) bool {
	x, _ := encMode.Marshal(a) // every row encodes
	y, _ := encMode.Marshal(b)
	return bytes.Equal(x, y)
}

// describeRow returns what people call a row's kind, if that is not its table's
// name, and the row, if it has a name.
func describeRow(key string, row any) (kind, name string) {
	switch r := row.(type) {
	case storedToken:
		return "API tokens", fmt.Sprintf("%s (%s)", strings.TrimSpace(r.ID+" "+r.Name), r.Role)
	case User:
		return "", fmt.Sprintf("%s (%s)", r.Name, cmp.Or(r.Role, "no role"))
	case Binding:
		return "role bindings", fmt.Sprintf("%s (%s in %s)", r.Subject, r.Role, r.Namespace)
	case Job:
		return "", r.ID.String()
	case InheritedSetting:
		if r.Held {
			return "settings held until a take-over", key
		}
		return "settings that stay unused", key
	case TaskFiles:
		return "tasks' outputs and logs", ""
	case Key:
		return "keyring keys", ""
	case Workspace, Schedule, StoredSecret, ImportedImage, Namespace, CustomRole, Setting, HostKey:
		return "", key
	}
	return "", ""
}
