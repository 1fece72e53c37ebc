package manager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/jobs"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/problem"
)

const (
	// A key takes its ID, its directory and that name's folded form, and their places in lists and a map.
	keyOverheadBytes = 112
	keyCopies        = 3
	// joinBytes is what an element of a Join takes until the request ends, which unpacks it twice.
	joinBytes = 24
	// groupBytes is what a group takes, beside its values, while a Join is made.
	groupBytes = 64
)

// keyColumns returns a step's key columns as the items' values name them.
func keyColumns(step *client.StepSpec) (columns []string) {
	for _, column := range step.Key {
		columns = append(columns, client.ValueName(column))
	}
	return columns
}

func planKeyColumns(step *client.StepSpec, plan *fsm.StepPlan, f *problem.Faults) {
	plan.KeyColumns = keyColumns(step)
	if plan.HasKeys() && step.Lines == nil && step.ItemsBlob == "" {
		f.Add("key", "needs rows, lines or objects, whose values it names")
	}
	for i, column := range plan.KeyColumns {
		if column == "" {
			f.Add("key", "%.70q has no ASCII letter or digit: give the number of such a column, from 1", step.Key[i])
		} else if slices.Index(plan.KeyColumns, column) < i {
			f.Add("key", "names %.70q twice", step.Key[i])
		}
	}
}

// shownColumns returns a step's key columns as users write them.
func shownColumns(step *fsm.StepPlan) (columns []string) {
	for _, column := range step.KeyColumns {
		columns = append(columns, strings.ToLower(column))
	}
	return columns
}

// planKeys checks and stores a step's keys. It returns the numbers of its inline items in the order of their keys.
func (m *Manager) planKeys(ctx context.Context, namespace string, step *client.StepSpec, plan *fsm.StepPlan, prefix string) (order []int, err error) {
	if p := problem.FromResult(m.Host.State.RequireLevel(fsm.KeysLevel, "a step with a key")); p != nil {
		return nil, p
	}
	var memory scratchMemory
	defer memory.release(ctx)
	ids, err := m.readKeyIDs(ctx, namespace, step, plan.Size(), &memory, prefix)
	if err != nil {
		return nil, err
	}
	if step.ItemsBlob != "" && !slices.IsSorted(ids) {
		return nil, problem.InvalidAt(prefix+"items_blob", "must have its items in the order of their keys")
	}
	order = make([]int, len(ids))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Or(strings.Compare(ids[a], ids[b]), a-b) })
	ids = inOrder(ids, order)
	for i := 1; i < len(ids); i++ {
		if ids[i] != ids[i-1] {
			continue
		}
		which := fmt.Sprintf("items %d and %d", order[i-1]+1, order[i]+1)
		if step.ItemsBlob != "" { // the client has sorted them
			which = "two items"
		}
		return nil, problem.InvalidAt(prefix+"key", "%s have the same key, %.200q: remove one, or add a column that tells them apart to the key", which, jobs.Key{ID: ids[i]})
	}
	plan.Keys, err = jobs.StoreKeys(ctx, m.Host, namespace, ids)
	return order, err
}

// inOrder returns the elements of a list that have some numbers. A nil order is the list's own.
func inOrder[T any](list []T, order []int) []T {
	if order == nil {
		return list
	}
	sorted := make([]T, len(order))
	for i, number := range order {
		sorted[i] = list[number]
	}
	return sorted
}

func (m *Manager) readKeyIDs(ctx context.Context, namespace string, step *client.StepSpec, size int, memory *scratchMemory, prefix string) ([]string, error) {
	if err := memory.add(ctx, size*keyOverheadBytes); err != nil {
		return nil, err
	}
	ids := make([]string, 0, size)
	valuesOf, objectsDir := step.Key.Reader(), patternDir(step.EachObject)
	add := func(item client.Item) error {
		if objectsDir != "" { // a directory's URL ends with a slash
			item.Line = strings.TrimSuffix(strings.TrimPrefix(item.Line, objectsDir), "/")
		}
		values, err := valuesOf(item)
		var id string
		if err == nil {
			id, err = jobs.KeyID(values)
		}
		if err != nil {
			return problem.InvalidAt(prefix+"key", "item %d (%.80q): %s", len(ids)+1, item.Line, err)
		}
		ids = append(ids, strings.Clone(id)) // it may be part of a long line
		return memory.add(ctx, keyCopies*len(id))
	}
	if step.ItemsBlob != "" {
		if err := memory.add(ctx, itemsBlobBufferBytes); err != nil {
			return nil, err
		}
		err := m.blobItems(ctx, namespace, step.ItemsBlob, size, prefix)(func(_ string, item client.Item) error { return add(item) })
		return ids, err
	}
	for i, line := range step.Lines {
		item := client.Item{Line: line}
		if step.Items != nil {
			item = step.Items[i]
		}
		if err := add(item); err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// patternDir returns the start that all objects of a pattern share, up to a slash. Their keys leave it out.
func patternDir(eachObject string) string {
	if eachObject == "" {
		return ""
	}
	pattern, _, _ := client.ParseInputURL(eachObject) // expandObjects has reported an error
	if wildcard := strings.IndexAny(pattern, `*?[{\`); wildcard >= 0 {
		pattern = pattern[:wildcard]
	}
	return pattern[:strings.LastIndex(pattern, "/")+1]
}

// whyNotEach says why a step cannot need a source element by element, or returns "".
func whyNotEach(step, source *fsm.StepPlan) string {
	shared := slices.ContainsFunc(step.KeyColumns, func(column string) bool { return slices.Contains(source.KeyColumns, column) })
	switch {
	case step.HasKeys() && !source.HasKeys():
		return "has no key, but this step has one: give both a key, or neither"
	case !step.HasKeys() && source.HasKeys():
		return fmt.Sprintf("has the key %s, so this step needs a key too", strings.Join(shownColumns(source), ", "))
	case step.HasKeys() && !shared:
		return fmt.Sprintf("has the key %s, which shares no column with this step's: name the columns alike, or use needs to wait for all its tasks", strings.Join(shownColumns(source), ", "))
	case !step.HasKeys() && (len(step.Array) == 0 || !slices.Equal(step.Array, source.Array)):
		return "must be or end in an array with the same indexes as this one, unless both have a key"
	}
	return ""
}

// sourceOf returns the step that an Each need of a plan names. It is empty if its job is gone.
func sourceOf(r fsm.Reader, plan *fsm.JobPlan, n fsm.Need) *fsm.StepPlan {
	if n.Job != 0 {
		other, _ := fsm.Jobs.Get(r, n.Job.Key())
		plan = &other.Plan
	}
	if n.Step >= len(plan.Steps) {
		return new(fsm.StepPlan)
	}
	return &plan.Steps[n.Step]
}

// planJoins finds the partners of the elements of each step with keys.
func (m *Manager) planJoins(ctx context.Context, plan *fsm.JobPlan, prefix string) error {
	joined := 0
	for i := range plan.Steps {
		step, at := &plan.Steps[i], fmt.Sprintf("%ssteps[%d].after_each", prefix, i)
		for _, n := range step.Needs {
			if !n.Each || !step.HasKeys() {
				continue
			}
			source := sourceOf(m.Host.State, plan, n)
			if source.Keys == step.Keys && slices.Equal(source.KeyColumns, step.KeyColumns) {
				continue // equal keys are at equal positions
			}
			joined += step.Size() + source.Size()
			if joined > fsm.MaxJoinedElements {
				return problem.InvalidAt(at, "the job joins more than %d keys, counting both sides: split it", fsm.MaxJoinedElements)
			}
			own, theirs, err := m.groupKeys(ctx, plan.Namespace, step, source)
			if errors.Is(err, jobs.ErrItemsExpired) {
				return problem.InvalidAt(at, "the keys of job %s have expired", n.Job)
			}
			if err != nil {
				return err
			}
			if position, count := firstOutside(own, theirs); count > 0 {
				return problem.InvalidAt(at, "%s has no partner in step %s%s: add it there, or remove it here",
					m.label(ctx, plan.Namespace, step, position), source.Name, andOthers(", nor have", count-1))
			}
			step.Joins = append(step.Joins, fsm.NewJoin(n.Source(), own, theirs))
		}
	}
	if joined == 0 {
		return nil
	}
	if err := plan.Validate(); err != nil {
		return problem.InvalidAt(prefix+"steps", "with the joins of their keys, %s, or split the job", err)
	}
	return nil
}

func andOthers(words string, count int) string {
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("%s %d other(s)", words, count)
}

// firstOutside finds the elements of own whose groups theirs lacks.
func firstOutside(own, theirs []int32) (position, count int) {
	has := make([]bool, len(own)+1)
	for _, group := range theirs {
		has[group] = true
	}
	for i, group := range slices.Backward(own) {
		if !has[group] {
			position = i
			count++
		}
	}
	return position, count
}

// groupKeys numbers the elements of two steps by their values in the columns that both have, as fsm.NewJoin takes them.
func (m *Manager) groupKeys(ctx context.Context, namespace string, step, source *fsm.StepPlan) (own, theirs []int32, err error) {
	if err := reserve(ctx, int64(step.Size()+source.Size())*joinBytes); err != nil {
		return nil, nil, err
	}
	var memory scratchMemory
	defer memory.release(ctx)
	groups := map[string]int32{}
	number := func(of *fsm.StepPlan, adds bool) ([]int32, error) {
		numbers := make([]int32, of.Size())
		for position := range numbers {
			key, err := jobs.ReadKey(ctx, m.Host, namespace, of, position)
			if err != nil {
				return nil, err
			}
			values := key.Values()
			var shared string
			for _, column := range step.KeyColumns {
				if slices.Contains(source.KeyColumns, column) {
					shared += values[slices.Index(of.KeyColumns, column)] + "\x00"
				}
			}
			if adds && groups[shared] == 0 {
				groups[shared] = int32(len(groups) + 1)
				if err := memory.add(ctx, groupBytes+len(shared)); err != nil {
					return nil, err
				}
			}
			numbers[position] = groups[shared]
		}
		return numbers, nil
	}
	if own, err = number(step, true); err != nil {
		return nil, nil, err
	}
	theirs, err = number(source, false)
	return own, theirs, err
}

// label names an element by its key or, if that cannot be read, by its index.
func (m *Manager) label(ctx context.Context, namespace string, step *fsm.StepPlan, position int) string {
	key, err := jobs.ReadKey(ctx, m.Host, namespace, step, position)
	if err != nil {
		return step.Label(position)
	}
	return fmt.Sprintf("%s[%.200s]", step.Name, key)
}

// withKeys returns a step's reason with keys in place of indexes, for a caller who may see them.
func (m *Manager) withKeys(ctx context.Context, c *pipeline.Caller, j *fsm.Job, step int, reason string) string {
	if len(j.Steps[step].LostKeys) == 0 || !jobs.SeesTasks(m.Host, c, j) {
		return reason
	}
	var done string
	for _, lost := range j.Steps[step].LostKeys {
		of, retained := fsm.Jobs.Get(m.Host.State, lost.Step.Job.Key())
		if !retained || !jobs.SeesTasks(m.Host, c, &of) {
			break
		}
		plan := &of.Plan.Steps[lost.Step.Step]
		before, after, found := strings.Cut(reason, plan.Label(lost.Position))
		if !found {
			break
		}
		done += before + m.label(ctx, j.Plan.Namespace, plan, lost.Position)
		reason = after
	}
	return done + reason
}
