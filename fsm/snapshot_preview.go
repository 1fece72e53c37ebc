package fsm

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
)

// What a restore does to something.
const (
	EffectRemoved = "removed" // the cluster has it, and will not
	EffectAdded   = "added"   // only the backup has it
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

// RestoreOutcome is what a restore changes.
type RestoreOutcome struct {
	SavedAt int64
	Changes []RestoreChange
	// Repeated means that the cluster was restored from this very state, so nothing changes.
	Repeated bool
}

// PreviewRestore is MergePortable without the new state. With an InUseError, the outcome still has SavedAt.
func (s *State) PreviewRestore(r io.Reader) (RestoreOutcome, error) {
	_, outcome, err := s.merge(r)
	return outcome, err
}

// changesTo compares the new cluster m with the outcome of a restore, so it covers every table.
func (m *machine) changesTo(merged *machine, backup View) []RestoreChange {
	var p restorePreview
	for _, c := range []RestoreChange{
		{Kind: "finished tasks", Effect: EffectRemoved, Count: m.finished.n},
		{Kind: "finished jobs", Effect: EffectRemoved, Count: Jobs.Len(m)},
		{Kind: "finished tasks", Effect: EffectAdded, Count: merged.finished.n},
		{Kind: "unfinished tasks", Effect: EffectAdded, Count: int(merged.queued)},
	} {
		if c.Count > 0 {
			p = append(p, c)
		}
	}
	if m.cluster.Policy != merged.cluster.Policy {
		p.note("policy", EffectAdded, "")
	}
	for section, def := range tableDefs {
		if def != nil && def.backup != BackupOmit && !slices.Contains(bookkeeping, def.name) {
			p.noteAdded(uint8(section), m.tables, merged.tables)
		}
	}
	for _, name := range sharedKeys(Users, m, backup) {
		p.note("namesakes", EffectAdded, name) // the CLI warns of this kind
	}
	return p
}

// View returns the tables as the snapshot has them.
func (snap *Snapshot) View() View { return snap.tables }

// bookkeeping names the tables that only follow others.
var bookkeeping = []string{
	"blob_keys", "job_ledger", "job_tasks", "ledger", "unfinished jobs", "policy_history", "settings_history", "token_usage", "tried_nodes", "worker_attempts",
	"past_tokens", "past_users", "srun_step_totals", "srun_steps", "task_commands",
}

func (p *restorePreview) noteAdded(section uint8, own, merged View) {
	def := tableDefs[section]
	for e := range merged.tree(section).From("") {
		if def.backup == BackupReplace || own.tree(section).Get(e.Key) == nil {
			kind, name := describeRow(e.Key, def.rowOf(e))
			p.note(cmp.Or(kind, strings.ReplaceAll(def.name, "_", " ")), EffectAdded, name)
		}
	}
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
	case KeySuspension:
		return "suspensions of keys", key
	case RefusedIdentity:
		return "", r.Name
	case InheritedSetting:
		if r.Held {
			return "settings held until a take-over", key
		}
		return "settings that stay unused", key
	case TaskFiles:
		return "tasks' outputs and logs", ""
	case Key:
		return "keyring keys", ""
	case Workspace, Volume, Schedule, StoredSecret, ImportedImage, Namespace, CustomRole, Setting, HostKey:
		return "", key
	}
	return "", ""
}
