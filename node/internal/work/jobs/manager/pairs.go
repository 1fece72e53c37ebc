package manager

import (
	"context"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"sync"

	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/jobs"
)

// Warnings returns what looks wrong in a plan, but may be meant.
func (m *Manager) Warnings(ctx context.Context, c *pipeline.Caller, plan *fsm.JobPlan) []string {
	warnings := append(m.InputCollisions(ctx, plan), m.otherDirs(ctx, c, plan)...)
	warnings = append(warnings, m.similarKeys(ctx, plan)...)
	pairings, _ := plan.Pairings() // Plan has made them
	for i := range plan.Steps {
		step := &plan.Steps[i]
		command := strings.Join(step.Template().Command, " ")
		if step.HasKeys() && strings.Contains(command, arraySizeVariable) {
			warnings = append(warnings, fmt.Sprintf("step %s has a key, so its tasks get no %s: use their rows or lines", step.Name, arraySizeVariable))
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
			switch {
			case checked[n.Source()] || !m.seesItems(c, n.Job):
			case isOnlyRole(step, n): // such as a control, which most samples are not
			case step.HasKeys():
				warnings = append(warnings, m.unneededKeys(ctx, plan.Namespace, step, source, pairingsWith(plan, pairings, i, n.Source())))
			}
			checked[n.Source()] = true
		}
	}
	return slices.DeleteFunc(warnings, func(warning string) bool { return warning == "" })
}

// checkPairs refuses a plan in which a task of a selected step would get the partner of another row.
func (m *Manager) checkPairs(ctx context.Context, c *pipeline.Caller, plan *fsm.JobPlan, prefix string, selects func(step int) bool) error {
	orders := &orderCheck{Manager: m, caller: c, plan: plan, sheets: map[jobs.Elements]sheet{}, compared: map[[2]jobs.Elements]bool{}}
	defer orders.memory.release(ctx)
	pairings := sync.OnceValues(plan.Pairings)
	for i := range plan.Steps {
		step, at := &plan.Steps[i], fmt.Sprintf("%ssteps[%d].", prefix, i)
		if !selects(i) {
			continue
		}
		if !step.HasKeys() {
			why, err := orders.misorder(ctx, i)
			if err != nil {
				return err
			}
			if why != "" {
				return problem.InvalidAt(at+"after_each", "%s", why)
			}
			continue
		}
		for _, n := range step.Needs {
			if !n.Each || !m.seesItems(c, n.Job) {
				continue
			}
			joined, err := pairings()
			if err != nil {
				return err
			}
			why, err := m.unjoinedColumn(ctx, plan.Namespace, step, sourceOf(m.Host.State, plan, n), n, joined.Of(i, n))
			switch {
			case err != nil:
				return err
			case why != "" && n.Role != "":
				return problem.InvalidAt(at+"partners."+n.Role, "%s", why)
			case why != "":
				return problem.InvalidAt(at+"after_each", "%s", why)
			}
		}
	}
	return nil
}

const rowPrefix = "HOLDFAST_ROW_"

var rowVariable = lazyregexp.New(rowPrefix + `\w+`)

// unsetColumn finds a variable that a command expects, although its step has only the columns of its key.
func (m *Manager) unsetColumn(ctx context.Context, namespace string, step *fsm.StepPlan, command string) string {
	variables := rowVariable().FindAllString(command, -1)
	if !step.HasKeys() || step.SizeUnknown() || len(variables) == 0 {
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
func (m *Manager) unjoinedColumn(ctx context.Context, namespace string, step, source *fsm.StepPlan, n fsm.Need, pairing *fsm.Pairing) (string, error) {
	for at, joined := range jobs.JoinColumns(step, source, n) {
		if joined != "" {
			continue
		}
		found, err := m.findOtherValue(ctx, namespace, step, source, pairing, at)
		if err != nil {
			return "", err
		}
		if found == nil {
			continue
		}
		column := strings.ToLower(source.KeyColumns[at])
		remedy := fmt.Sprintf("give the step key: [%s, %s]", strings.Join(shownColumns(step), ", "), column)
		if n.Role != "" {
			remedy = fmt.Sprintf("add {%s: %[1]s} to the match of %s", column, n.Role)
		}
		return fmt.Sprintf("%s would get %s, although its row has another %s: %s, or rename the column if it means something else",
			m.label(ctx, namespace, step, found.position), m.label(ctx, namespace, source, found.partner), column, remedy), nil
	}
	return "", nil
}

// pair is an element and one of its partners.
type pair struct{ position, partner int }

// findOtherValue returns the first element whose row disagrees with a partner on one of the source's key columns.
// It finds none unless every row has that column.
func (m *Manager) findOtherValue(ctx context.Context, namespace string, step, source *fsm.StepPlan, pairing *fsm.Pairing, column int) (found *pair, _ error) {
	elements := jobs.ElementsOf(step)
	agreed := map[int32]uint64{} // the hash of the value that all partners of a group have, by its first
	for at := range step.Size() {
		row, err := elements.Read(ctx, m.Host, namespace, at)
		value, has := row.Columns()[source.KeyColumns[column]]
		if err != nil || !has {
			return nil, err
		}
		value = strings.TrimSpace(value)
		partners, hash := pairing.Partners(at), maphash.String(columnSeed, value)
		if found != nil || value == "" || len(partners) == 0 || agreed[partners[0]] == hash {
			continue
		}
		for _, other := range partners {
			key, err := jobs.ReadKey(ctx, m.Host, namespace, source, int(other))
			if err != nil {
				return nil, err
			}
			if key.Values()[column] != value {
				found = &pair{at, int(other)}
				break
			}
		}
		agreed[partners[0]] = hash
	}
	return found, nil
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
	all := fmt.Sprint("all ", source.Size())
	if source.SizeUnknown() {
		all = "all"
	}
	return fmt.Sprintf("every task of step %s gets the outputs of %s tasks of %s: to give it only those of its key, add %[3]s to after_each", step.Name, all, name)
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
