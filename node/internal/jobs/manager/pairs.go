package manager

import (
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"

	"holdfast/fsm"
	"holdfast/node/internal/jobs"
	"holdfast/node/internal/pipeline"
)

// Warnings returns what looks wrong in a plan, but may be meant.
func (m *Manager) Warnings(ctx context.Context, c *pipeline.Caller, plan *fsm.JobPlan) []string {
	warnings := m.InputCollisions(ctx, plan)
	pairings, _ := plan.Pairings() // Plan has made them
	sheets := map[jobs.Elements]sheet{}
	for i := range plan.Steps {
		step := &plan.Steps[i]
		command := strings.Join(step.Template().Command, " ")
		if step.HasKeys() && (strings.Contains(command, arrayIndexVariable) || strings.Contains(command, arraySizeVariable)) {
			warnings = append(warnings, fmt.Sprintf("step %s has a key, so its tasks get no %s or %s: use their rows or lines", step.Name, arrayIndexVariable, arraySizeVariable))
		}
		for _, n := range step.Needs {
			if !n.Each || !m.seesItems(c, n.Job) {
				continue
			}
			source := sourceOf(m.Host.State, plan, n)
			warning := m.unneededKeys(ctx, plan.Namespace, step, source, pairings.Find(i, n.Source()))
			if !step.HasKeys() {
				warning = m.otherOrder(ctx, plan.Namespace, step, source, sheets)
			}
			if warning != "" {
				warnings = append(warnings, warning)
			}
		}
	}
	return warnings
}

// seesItems reports whether a caller may read the items of a job. 0 is the one that it submits.
func (m *Manager) seesItems(c *pipeline.Caller, id fsm.JobID) bool {
	other, retained := fsm.Jobs.Get(m.Host.State, id.Key())
	return id == 0 || retained && jobs.SeesTasks(m.Host, c, &other)
}

// unneededKeys names the elements of a source that are no element's partner, as after a typing error.
func (m *Manager) unneededKeys(ctx context.Context, namespace string, step, source *fsm.StepPlan, pairing *fsm.Pairing) string {
	if pairing == nil || !source.HasKeys() {
		return ""
	}
	first, count := 0, 0
	for position := source.Size() - 1; position >= 0; position-- {
		if len(pairing.Dependents(position)) == 0 {
			first = position
			count++
		}
	}
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("step %s has no task for %s%s", step.Name, m.label(ctx, namespace, source, first), andOthers(" and", count-1))
}

// sheet has the hashes of each column of an array. The line is the column "".
type sheet map[string]columnHash

type columnHash struct{ inOrder, inAnyOrder uint64 }

var columnSeed = maphash.MakeSeed()

// readSheet returns nil for an array that cannot be read.
func (m *Manager) readSheet(ctx context.Context, namespace string, elements jobs.Elements, size int) sheet {
	const maxColumns = 1 + maxItemValues // each item could have other ones
	s := sheet{}
	add := func(column, value string) {
		h, known := s[column]
		if known || len(s) < maxColumns {
			hash := maphash.String(columnSeed, strings.TrimSpace(value))
			s[column] = columnHash{maphash.Comparable(columnSeed, [2]uint64{h.inOrder, hash}), h.inAnyOrder + hash}
		}
	}
	for position := range size {
		element, err := elements.Read(ctx, m.Host, namespace, position)
		if err != nil || ctx.Err() != nil {
			return nil
		}
		if len(element.Values) == 0 {
			add("", element.Line)
		}
		for column, value := range element.Values {
			add(column, value)
		}
	}
	return s
}

// otherOrder finds a column whose values a source lists too, but in another order.
func (m *Manager) otherOrder(ctx context.Context, namespace string, step, source *fsm.StepPlan, sheets map[jobs.Elements]sheet) string {
	if step.Lines == "" || source.Lines == "" || step.Lines == source.Lines {
		return ""
	}
	sheetOf := func(of *fsm.StepPlan) sheet {
		elements := jobs.ElementsOf(of)
		if _, read := sheets[elements]; !read {
			sheets[elements] = m.readSheet(ctx, namespace, elements, of.Size())
		}
		return sheets[elements]
	}
	own, theirs := sheetOf(step), slices.Collect(maps.Values(sheetOf(source)))
	for _, column := range slices.Sorted(maps.Keys(own)) {
		h := own[column]
		sameValues := slices.ContainsFunc(theirs, func(other columnHash) bool { return other.inAnyOrder == h.inAnyOrder })
		if !sameValues || slices.Contains(theirs, h) {
			continue
		}
		what := "lines"
		if column != "" {
			what = "values of " + strings.ToLower(column)
		}
		return fmt.Sprintf("steps %s and %s list the same %s in different orders, but after_each pairs them by position: give both a key to pair them by name", source.Name, step.Name, what)
	}
	return ""
}
