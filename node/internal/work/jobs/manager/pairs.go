package manager

import (
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"

	"holdfast/client/lazyregexp"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/work/jobs"
)

// Warnings returns what looks wrong in a plan, but may be meant.
func (m *Manager) Warnings(ctx context.Context, c *pipeline.Caller, plan *fsm.JobPlan) []string {
	warnings := append(m.InputCollisions(ctx, plan), m.otherDirs(ctx, c, plan)...)
	warnings = append(warnings, m.similarKeys(ctx, plan)...)
	pairings, _ := plan.Pairings() // Plan has made them
	sheets := map[jobs.Elements]sheet{}
	for i := range plan.Steps {
		step := &plan.Steps[i]
		command := strings.Join(step.Template().Command, " ")
		if step.HasKeys() && (strings.Contains(command, arrayIndexVariable) || strings.Contains(command, arraySizeVariable)) {
			warnings = append(warnings, fmt.Sprintf("step %s has a key, so its tasks get no %s or %s: use their rows or lines", step.Name, arrayIndexVariable, arraySizeVariable))
		}
		warnings = append(warnings, m.unsetColumn(ctx, plan.Namespace, step, command))
		for at := range step.Sources {
			warnings = append(warnings, m.readsEveryKey(plan, step, step.SourceNeed(at)))
		}
		checked := map[fsm.StepRef]bool{}
		for _, n := range step.Needs {
			if !n.Each {
				continue
			}
			source := sourceOf(m.Host.State, plan, n)
			warnings = append(warnings, partialJoin(step, source, n))
			if m.seesItems(c, n.Job) {
				warnings = append(warnings, m.unjoinedColumn(ctx, plan.Namespace, step, source, n, pairings.Of(i, n)))
			}
			switch {
			case checked[n.Source()] || !m.seesItems(c, n.Job):
			case isOnlyRole(step, n): // such as a control, which most samples are not
			case step.HasKeys():
				warnings = append(warnings, m.unneededKeys(ctx, plan.Namespace, step, source, pairingsWith(plan, pairings, i, n.Source())))
			default:
				warnings = append(warnings, m.otherOrder(ctx, plan.Namespace, step, source, sheets))
			}
			checked[n.Source()] = true
		}
	}
	return slices.DeleteFunc(warnings, func(warning string) bool { return warning == "" })
}

const rowPrefix = "HOLDFAST_ROW_"

var rowVariable = lazyregexp.New(rowPrefix + `\w+`)

// unsetColumn finds a variable that a command expects, although its step has only the columns of its key.
func (m *Manager) unsetColumn(ctx context.Context, namespace string, step *fsm.StepPlan, command string) string {
	variables := rowVariable().FindAllString(command, -1)
	if !step.HasKeys() || len(variables) == 0 {
		return ""
	}
	first, err := jobs.ElementsOf(step).Read(ctx, m.Host, namespace, 0)
	if err != nil || len(first.Values) > len(step.KeyColumns) {
		return ""
	}
	for _, variable := range variables {
		if !slices.Contains(step.KeyColumns, strings.TrimPrefix(variable, rowPrefix)) {
			return fmt.Sprintf("step %s uses %.100s, which will be empty: its tasks have only the columns of its key, %s", step.Name, variable, strings.Join(shownColumns(step), ", "))
		}
	}
	return ""
}

// unjoinedColumn finds a row that has a value for a key column of its partners, but is not joined on it, and so gets partners with another.
func (m *Manager) unjoinedColumn(ctx context.Context, namespace string, step, source *fsm.StepPlan, n fsm.Need, pairing *fsm.Pairing) string {
	for at, joined := range jobs.JoinColumns(step, source, n) {
		if joined != "" {
			continue
		}
		position, partner, found := m.findOtherValue(ctx, namespace, step, source, pairing, at)
		if !found {
			continue
		}
		column, remedy := strings.ToLower(source.KeyColumns[at]), "add it to the step's key"
		if n.Role != "" {
			remedy = fmt.Sprintf("add {%s: %[1]s} to the match of %s", column, n.Role)
		}
		return fmt.Sprintf("%s gets %s, although its row has another %s: to join on that column too, %s",
			m.label(ctx, namespace, step, position), m.label(ctx, namespace, source, partner), column, remedy)
	}
	return ""
}

// findOtherValue returns the first element whose row disagrees with a partner on one of the source's key columns.
// It finds none unless every row has that column.
func (m *Manager) findOtherValue(ctx context.Context, namespace string, step, source *fsm.StepPlan, pairing *fsm.Pairing, column int) (position, partner int, found bool) {
	elements := jobs.ElementsOf(step)
	agreed := map[int32]uint64{} // the hash of the value that all partners of a group have, by its first
	for at := range step.Size() {
		row, err := elements.Read(ctx, m.Host, namespace, at)
		value, has := row.Columns()[source.KeyColumns[column]]
		if err != nil || !has {
			return 0, 0, false
		}
		value = strings.TrimSpace(value)
		partners, hash := pairing.Partners(at), maphash.String(columnSeed, value)
		if found || value == "" || len(partners) == 0 || agreed[partners[0]] == hash {
			continue
		}
		for _, other := range partners {
			key, err := jobs.ReadKey(ctx, m.Host, namespace, source, int(other))
			if err != nil {
				return 0, 0, false
			}
			if key.Values()[column] != value {
				position, partner, found = at, int(other), true
				break
			}
		}
		agreed[partners[0]] = hash
	}
	return position, partner, found
}

// isOnlyRole reports whether a step needs a source in one role, and in no other way.
func isOnlyRole(step *fsm.StepPlan, n fsm.Need) bool {
	return n.Role != "" && !slices.ContainsFunc(step.Needs, func(other fsm.Need) bool { return other.Source() == n.Source() && other.Role != n.Role })
}

// readsEveryKey finds a source that was probably meant to be in after_each too.
func (m *Manager) readsEveryKey(plan *fsm.JobPlan, step *fsm.StepPlan, n fsm.Need) string {
	source := sourceOf(m.Host.State, plan, n)
	if n.Each || !step.HasKeys() || !source.HasKeys() {
		return ""
	}
	_, name := plan.NeedName(n)
	return fmt.Sprintf("every task of step %s gets the outputs of all %d tasks of %s: to give it only those of its key, add %[3]s to after_each", step.Name, source.Size(), name)
}

// partialJoin finds a join that leaves out key columns on both sides, which may be one column under two names.
func partialJoin(step, source *fsm.StepPlan, n fsm.Need) string {
	joined := shownJoinColumns(step, source, n)
	leftOut := func(of *fsm.StepPlan) string {
		return strings.Join(slices.DeleteFunc(shownColumns(of), func(column string) bool { return slices.Contains(joined, column) }), ", ")
	}
	if n.Role != "" || leftOut(step) == "" || leftOut(source) == "" {
		return ""
	}
	return fmt.Sprintf("step %s joins %s only on %s, so each %s gets every %s: if two of these columns mean the same, name them alike or match them in partners",
		step.Name, source.Name, strings.Join(joined, ", "), leftOut(step), leftOut(source))
}

// seesItems reports whether a caller may read the items of a job. 0 is the one that it submits.
func (m *Manager) seesItems(c *pipeline.Caller, id fsm.JobID) bool {
	other, retained := fsm.Jobs.Get(m.Host.State, id.Key())
	return id == 0 || retained && jobs.SeesTasks(m.Host, c, &other)
}

// unneededKeys names the elements of a source that are no element's partner, as after a typing error.
func (m *Manager) unneededKeys(ctx context.Context, namespace string, step, source *fsm.StepPlan, pairings []*fsm.Pairing) string {
	if slices.Contains(pairings, nil) || !source.HasKeys() {
		return ""
	}
	first, count := 0, 0
	for position := source.Size() - 1; position >= 0; position-- {
		if !slices.ContainsFunc(pairings, func(p *fsm.Pairing) bool { return len(p.Dependents(position)) > 0 }) {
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
