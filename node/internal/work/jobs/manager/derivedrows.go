package manager

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/jobs"
)

// This file gives each row of a derivedStep the columns on which the rows that it merges agree.

const (
	// rowsAtOnce are merged in one pass, which reads their source's rows in the order in which they are stored.
	rowsAtOnce = 1024
	// valueBytes is what a value takes in a map, beside its text.
	valueBytes = 64
	laneBytes  = 8
)

// lane is a row of the source, and the position of the derived row that it belongs to.
type lane struct{ row, position int32 }

// planDerived is planElements for a derived step, whose source must have been planned.
func (m *Manager) planDerived(ctx context.Context, c *pipeline.Caller, spec *client.JobSpec, job *fsm.JobPlan, d *derivedStep, prefix string) error {
	step, plan, source := &spec.Steps[d.index], &job.Steps[d.index], sourceOf(m.Host.State, job, d.from)
	order, err := m.planKeys(ctx, c.Namespace, step, d.ids, plan, prefix)
	if err != nil {
		return err
	}
	if plan.Lines, err = jobs.StoreLines(ctx, m.Host, c.Namespace, inOrder(step.Lines, order)); err != nil {
		return err
	}
	var memory scratchMemory
	defer memory.release(ctx)
	if err := memory.add(ctx, laneBytes*source.Size()); err != nil {
		return err
	}
	ids := inOrder(d.ids, order)
	lanes, err := m.lanesOf(ctx, c.Namespace, source, d.places, ids)
	if errors.Is(err, jobs.ErrItemsExpired) {
		return problem.InvalidAt(prefix+"after_each", "the keys of job %s have expired", d.from.Job)
	}
	if err != nil {
		return err
	}
	// The rows need no check, because each is part of one that has passed it.
	rows := &derivedRows{m, c.Namespace, plan.KeyColumns, source.KeyColumns, ids, jobs.ElementsOf(source), lanes}
	return m.storeItems(ctx, rows.items(ctx), itemSummary{count: len(ids), derived: true}, plan, prefix)
}

// lanesOf returns a source's lanes, ordered by the windows of rowsAtOnce rows that they belong to. ids must ascend.
func (m *Manager) lanesOf(ctx context.Context, namespace string, source *fsm.StepPlan, places []int, ids []string) ([]lane, error) {
	lanes := make([]lane, source.Size())
	for position := range lanes {
		key, err := jobs.ReadKey(ctx, m.Host, namespace, source, position)
		if err != nil {
			return nil, err
		}
		id, _ := jobs.KeyID(inOrder(key.Values(), places)) // takeKeys has made it
		row, _ := slices.BinarySearch(ids, id)
		lanes[position] = lane{int32(row), int32(position)}
	}
	slices.SortFunc(lanes, func(a, b lane) int {
		return cmp.Or(cmp.Compare(a.row/rowsAtOnce, b.row/rowsAtOnce), cmp.Compare(a.position, b.position))
	})
	return lanes, nil
}

type derivedRows struct {
	*Manager
	namespace  string
	keyColumns []string
	sourceKey  []string
	ids        []string
	source     jobs.Elements
	lanes      []lane
}

func (r *derivedRows) items(ctx context.Context) itemSource {
	return func(visit func(string, client.Item) error) error {
		lanes := r.lanes
		for first := 0; first < len(r.ids); first += rowsAtOnce {
			end := slices.IndexFunc(lanes, func(l lane) bool { return int(l.row) >= first+rowsAtOnce })
			if end < 0 {
				end = len(lanes)
			}
			if err := r.visitWindow(ctx, first, lanes[:end], visit); err != nil {
				return err
			}
			lanes = lanes[end:]
		}
		return nil
	}
}

func (r *derivedRows) visitWindow(ctx context.Context, first int, lanes []lane, visit func(string, client.Item) error) error {
	var memory scratchMemory
	defer memory.release(ctx)
	rows := make([]map[string]string, min(rowsAtOnce, len(r.ids)-first))
	for _, l := range lanes {
		element, err := r.source.Read(ctx, r.Host, r.namespace, int(l.position))
		if err != nil && !errors.Is(err, jobs.ErrItemsExpired) { // another job's keys outlast its rows
			return err
		}
		at := int(l.row) - first
		if rows[at] != nil {
			keepAgreed(rows[at], element.Columns())
			continue
		}
		rows[at] = map[string]string{}
		for column, value := range element.Columns() {
			rows[at][column] = value
			if err := memory.add(ctx, valueBytes+len(column)+len(value)); err != nil {
				return err
			}
		}
	}
	for at, row := range rows {
		// A merged sample has no lane, even if it is made of only one.
		for _, column := range r.sourceKey {
			delete(row, column)
		}
		for i, value := range (jobs.Key{ID: r.ids[first+at]}).Values() {
			row[r.keyColumns[i]] = value
		}
		if err := visit("lines", client.Item{Values: row}); err != nil {
			return err
		}
	}
	return nil
}

func splitByKey(row map[string]string, keyColumns []string) (key, rest map[string]string) {
	key = map[string]string{}
	rest = maps.Clone(row)
	for _, column := range keyColumns {
		key[column] = row[column]
		delete(rest, column)
	}
	return key, rest
}

func keepAgreed(row, lane map[string]string) {
	maps.DeleteFunc(row, func(column, value string) bool {
		other, has := lane[column]
		return !has || strings.TrimSpace(other) != strings.TrimSpace(value)
	})
}

// isDerivedRow reports whether an element's line is only its key.
func isDerivedRow(step *fsm.StepPlan, row jobs.Element) bool {
	var key []string
	for _, column := range step.KeyColumns {
		key = append(key, row.Values[column])
	}
	return row.Line == strings.Join(key, ",")
}
