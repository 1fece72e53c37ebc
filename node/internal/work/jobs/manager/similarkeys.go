package manager

import (
	"context"
	"fmt"
	"strings"

	"golang.org/x/text/unicode/norm"

	"holdfast/fsm"
	"holdfast/node/internal/work/jobs"
)

// spellings are two values of a key column that differ only in letter case or Unicode form.
type spellings struct{ column, first, second string }

// similarKeys warns of values that were probably meant to name one sample. It names one pair for each step, and no pair twice.
func (m *Manager) similarKeys(ctx context.Context, plan *fsm.JobPlan) (warnings []string) {
	searched, named := map[string]bool{}, map[spellings]bool{}
	for i := range plan.Steps {
		step := &plan.Steps[i]
		if !step.HasKeys() || searched[step.Keys] {
			continue
		}
		searched[step.Keys] = true
		s, found := m.findSpellings(ctx, plan.Namespace, step)
		if !found || named[s] {
			continue
		}
		named[s] = true
		values := fmt.Sprintf("%.100q and %.100q", s.first, s.second)
		if norm.NFC.String(s.first) == norm.NFC.String(s.second) { // they would look the same
			values = fmt.Sprintf("%+.100q and %+.100q", s.first, s.second)
		}
		warnings = append(warnings, fmt.Sprintf("step %s keeps %s apart in its key column %s, although they differ only in letter case or Unicode form: if they mean the same, spell them alike",
			step.Name, values, s.column))
	}
	return warnings
}

// findSpellings compares each column by itself, because the rows of one sample differ in others, such as the lane.
func (m *Manager) findSpellings(ctx context.Context, namespace string, step *fsm.StepPlan) (spellings, bool) {
	type foldedValue struct {
		column int
		text   string
	}
	var memory scratchMemory
	defer memory.release(ctx)
	seen := map[foldedValue]string{}
	for position := range step.Size() {
		key, err := jobs.ReadKey(ctx, m.Host, namespace, step, position)
		if err != nil {
			return spellings{}, false
		}
		for column, value := range key.Values() {
			value = strings.Clone(value) // it may be part of a long key
			folded := foldedValue{column, jobs.FoldedName(value)}
			other, known := seen[folded]
			if known && other != value {
				return spellings{shownColumns(step)[column], min(other, value), max(other, value)}, true
			}
			if known {
				continue
			}
			if err := memory.add(ctx, keyOverheadBytes+len(value)+len(folded.text)); err != nil {
				return spellings{}, false
			}
			seen[folded] = value
		}
	}
	return spellings{}, false
}
