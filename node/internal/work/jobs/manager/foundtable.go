package manager

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/internal/jobfile"
	"holdfast/internal/textfile"
)

// This file reads the found lists of each_row.

// foundTableOptions applies the rules of submitted lists to one that a step finds.
func foundTableOptions(step client.StepSpec, found *client.FoundItems) (textfile.TableOptions, error) {
	file := jobfile.FileStep{
		StepSpec: step, EachInput: found.Inputs,
		Separator: found.Separator, HeaderLine: found.HeaderLine, Columns: found.Columns, OddRows: found.OddRows,
	}
	return file.TableOptions()
}

// columnUser returns the parts of the step that name columns, but for its inputs.
func (f *filling) columnUser() client.StepSpec {
	return client.StepSpec{TaskSpec: client.TaskSpec{Command: f.step.Template().Command}, Key: shownColumns(f.step), Partners: f.Partners}
}

func (f *filling) addRows(ctx context.Context, list *foundList, from *origin, text []byte, memory *scratchMemory) error {
	o, _ := foundTableOptions(f.columnUser(), f.Found) // the submission has checked them
	o.MayBeEmpty = true
	o.Reserve = func(rows, values int) error { return memory.add(ctx, foundRowBytes*rows+foundValueBytes*values) }
	name := from.name(list.file)
	table, err := o.Parse(name, text)
	if _, isBad := errors.AsType[*textfile.Error](err); isBad {
		return invalid("%s", err)
	}
	if err != nil {
		return err
	}
	columns, err := jobfile.CheckTable(name, table)
	if err != nil {
		return invalid("%s", err)
	}
	if len(columns)+len(table.Rows) == 0 {
		return nil
	}
	if err := list.addColumns(from, columns, table.Keyed); err != nil {
		return err
	}
	if len(f.notes) == 0 && len(table.Notes) > 0 {
		f.notes = append(f.notes, name+": "+strings.Join(table.Notes, "; "))
	}
	for _, row := range table.Rows {
		if err := list.add(row, from); err != nil {
			return err
		}
	}
	return nil
}

// addColumns refuses a table with other columns than the first. Only JSON objects may differ, as they may within one file.
func (l *foundList) addColumns(from *origin, columns []string, keyed bool) error {
	switch {
	case l.firstTable == nil:
		l.firstTable, l.columns, l.keyed = from, slices.Clip(columns), keyed
		l.columnsOf = map[*origin][]string{}
	case l.keyed && keyed:
		for _, column := range columns {
			if !slices.Contains(l.columns, column) {
				l.columns = append(l.columns, column)
			}
		}
		if len(l.columns) > jobfile.Limits.Columns {
			return invalid("%s: the lists have more than %d columns together", from.name(l.file), jobfile.Limits.Columns)
		}
	case !slices.Equal(columns, l.columns):
		return invalid("%s has the columns %.300s, but an earlier task's list has %.300s", from.name(l.file), describeColumns(columns), describeColumns(l.columns))
	}
	if keyed {
		l.columnsOf[from] = columns
	}
	return nil
}

func describeColumns(columns []string) string {
	if len(columns) == 0 {
		return "(none)"
	}
	return strings.ToLower(strings.Join(columns, ", "))
}

// checkColumns refuses a header that lacks a column which the step uses. Otherwise a
// list of one row without a header would pass for an empty one.
func (f *filling) checkColumns(columns []string) error {
	probe := jobfile.RowItem(columns, textfile.Row{Text: "line", Values: columns})
	step := f.columnUser()
	step.Items = []client.Item{probe}
	if err := jobfile.CheckRowVariables(&step); err != nil {
		return err
	}
	for _, template := range f.Found.Inputs {
		in, _ := jobfile.ParseFoundInput(template) // the submission has checked it
		if _, _, err := in.Select(&probe); err != nil {
			return fmt.Errorf("%q: %w", template, err)
		}
	}
	_, err := step.Key.Reader()(probe)
	return err
}
