package manager

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/jobfile"
	"holdfast/internal/textfile"
	"holdfast/node/internal/work/jobs"
)

// This file reads the items that an earlier step has found.

const (
	// foundRowBytes is what a foundRow takes beside its text and values, with the spare capacity of its slice.
	foundRowBytes = 112
	// A table is held as text, and as the values of its rows. While it is read, its buffer grows.
	listCopies      = 3
	foundValueBytes = 16
)

// foundList has the items of a step, in the order in which they were found.
type foundList struct {
	file    string   // the output that lists them, or "" if they are outputs themselves
	columns []string // nil if the rows have only their Text
	rows    []foundRow

	firstTable *origin              // of each_row: the first that is not blank
	keyed      bool                 // its rows are JSON objects
	columnsOf  map[*origin][]string // of the rows of each such table, which may be fewer than columns
}

// foundRow is a row, a line or a file.
type foundRow struct {
	textfile.Row
	from   *origin
	inputs []foundInput
}

func (l *foundList) item(i int) client.Item {
	row := l.rows[i].Row
	if own := l.columnsOf[l.rows[i].from]; l.keyed && !slices.Equal(own, l.columns) {
		row.Values = make([]string, len(l.columns))
		for at, column := range own {
			row.Values[slices.Index(l.columns, column)] = l.rows[i].Values[at]
		}
	}
	return jobfile.RowItem(l.columns, row)
}

// where names an item in an error.
func (l *foundList) where(i int) string {
	row := &l.rows[i]
	if l.file == "" {
		return row.from.name(strings.TrimPrefix(row.Text, row.from.dir))
	}
	return fmt.Sprintf("%s line %d", row.from.name(l.file), row.Line)
}

func (l *foundList) add(row textfile.Row, from *origin) error {
	l.rows = append(l.rows, foundRow{Row: row, from: from})
	switch last := len(l.rows) - 1; {
	case len(l.rows) > fsm.MaxJobTasks:
		return invalid("%s: there are more than %d items: let each task handle several", l.where(last), fsm.MaxJobTasks)
	case len(row.Text) > maxArrayLineBytes:
		return invalid("%s: it has %d bytes (max %d): put long values in files, for each_input", l.where(last), len(row.Text), maxArrayLineBytes)
	}
	return nil
}

// planListed is planElements for a step with a list.
func (f *filling) planListed(ctx context.Context) error {
	if err := reserve(ctx, foundBufferBytes); err != nil {
		return err
	}
	files := f.newFoundFiles()
	defer files.memory.release(ctx)
	list, err := f.readList(ctx, files)
	if err != nil || len(list.rows) == 0 {
		return err
	}
	f.step.Array = numbered(len(list.rows))
	order, err := f.planFoundKeys(ctx, list) // before any file is copied
	if err != nil {
		return err
	}
	if err := files.addInputs(ctx, list); err != nil {
		return err
	}
	f.step.Lines, err = jobs.StreamLines(ctx, f.Host, f.plan.Namespace, func(add func(string) error) error {
		for _, i := range order {
			if err := add(list.rows[i].Text); err != nil {
				return err
			}
		}
		return nil
	})
	if onlyLines := list.columns == nil && list.file != "" && len(f.Found.Inputs) == 0 && !f.step.HasKeys(); err != nil || onlyLines {
		return err
	}
	items := f.withKeyValues(ctx, f.plan.Namespace, f.step, func(visit func(string, client.Item) error) error {
		for _, i := range order {
			item := list.item(i)
			for _, in := range list.rows[i].inputs {
				item.Inputs = append(item.Inputs, in.named())
			}
			if err := visit(list.where(i), item); err != nil {
				return err
			}
		}
		return nil
	})
	summary, err := f.summarizeItems(f.owner, files.pinner, items, f.step.Template(), "")
	if err != nil {
		return err
	}
	return f.storeItems(ctx, items, summary, f.step, "")
}

// planFoundKeys returns the numbers of the items in the order of the step's elements.
func (f *filling) planFoundKeys(ctx context.Context, list *foundList) (order []int, _ error) {
	if !f.step.HasKeys() {
		for i := range list.rows {
			order = append(order, i)
		}
		return order, nil
	}
	var memory scratchMemory
	defer memory.release(ctx)
	ids, valuesOf := make([]string, len(list.rows)), client.Key(shownColumns(f.step)).Reader()
	for i := range ids {
		values, err := valuesOf(list.item(i))
		if err == nil {
			ids[i], err = jobs.KeyID(values)
		}
		if err != nil {
			return nil, invalid("%s: %s", list.where(i), err)
		}
		if err := memory.add(ctx, keyOverheadBytes+keyCopies*len(ids[i])); err != nil {
			return nil, err
		}
	}
	order, same := sortKeys(ids)
	if same != nil {
		return nil, invalid("%s and %s have the same key, %.200q: remove one, or add a column that tells them apart to the key", list.where(same[0]), list.where(same[1]), jobs.Key{ID: ids[same[0]]})
	}
	var err error
	f.step.Keys, err = jobs.StoreKeys(ctx, f.Host, f.plan.Namespace, inOrder(ids, order))
	return order, err
}

// readList joins the lists of the source's tasks.
func (f *filling) readList(ctx context.Context, files *foundFiles) (*foundList, error) {
	source, err := files.outputsOf(ctx, f.Found.From)
	if err != nil {
		return nil, err
	}
	if f.Found.Files != "" {
		return f.listFiles(ctx, source, &files.memory)
	}
	list, bytesLeft := &foundList{file: path.Clean(f.Found.Lines + f.Found.Rows)}, int64(jobfile.Limits.Bytes)
	memory := &files.memory
	for _, from := range source.origins {
		var text []byte
		missing, err := from.find(ctx, []string{list.file}, func(_ []string, at string, c *cursor) (err error) {
			switch bytesLeft -= c.Size; {
			case !c.isFile(at):
				return invalid("%s is a directory: for a task per file, use each_file", from.name(list.file))
			case bytesLeft < 0:
				return invalid("%s: the list has more than %d bytes", from.name(list.file), jobfile.Limits.Bytes)
			}
			if err := memory.add(ctx, listCopies*int(c.Size)); err != nil {
				return err
			}
			raw, err := c.readAll()
			if err != nil {
				return err
			}
			if text, err = textfile.Read(from.name(list.file), bytes.NewReader(raw), jobfile.Limits.Bytes); err != nil {
				return invalid("%s", err)
			}
			return nil
		})
		if err == nil && missing != "" {
			err = invalid("%s does not exist: the task must write it, and leaves it empty if there are no items", from.name(list.file))
		}
		if err != nil {
			return nil, err
		}
		if f.Found.Rows != "" {
			err = f.addRows(ctx, list, from, text, memory)
		} else {
			err = list.addLines(ctx, from, text, memory)
		}
		if err != nil {
			return nil, err
		}
	}
	if list.firstTable == nil {
		return list, nil
	}
	if err := f.checkColumns(list.columns); err != nil {
		return nil, invalid("%s: %s", list.firstTable.name(list.file), err)
	}
	return list, nil
}

func (l *foundList) addLines(ctx context.Context, from *origin, text []byte, memory *scratchMemory) error {
	if err := textfile.CheckLines(from.name(l.file), text); err != nil {
		return invalid("%s", err)
	}
	if err := memory.add(ctx, foundRowBytes*bytes.Count(text, []byte("\n"))); err != nil {
		return err
	}
	number := 0
	for line := range strings.SplitSeq(string(text), "\n") {
		number++
		if strings.TrimSpace(line) == "" {
			continue
		}
		if err := l.add(textfile.Row{Line: number, Text: line}, from); err != nil {
			return err
		}
	}
	return nil
}

// filePattern is a parsed each_file.
type filePattern struct {
	within      func(name string) bool
	directories bool
	dir         string // what all matches start with, up to a slash
	name        string // in the working directory, or "" for its own

	// leading matches the pattern's first element, its first two, and so on, up to a **.
	leading []func(name string) bool
}

func parseFilePattern(text string) (p filePattern, err error) {
	pattern, name, _ := strings.Cut(text, ":")
	p.name, p.directories = name, strings.HasSuffix(pattern, "/")
	pattern = path.Clean(pattern)
	if !blob.ValidName(pattern) || !blob.IsPattern(pattern) {
		return p, fmt.Errorf("%.200q: want a relative path with * or ?, such as 'parts/*.fa' for files or 'samples/*/' for directories", text)
	}
	p.dir = pattern[:strings.LastIndexByte(pattern[:strings.IndexAny(pattern, "*?[")], '/')+1]
	for start := range fromTop(pattern) {
		matches, err := blob.Matcher(start)
		if err != nil || strings.Contains(start, "**") {
			break
		}
		p.leading = append(p.leading, matches)
	}
	p.within, err = blob.Matcher(pattern)
	return p, err
}

// follows reports whether the pattern leads through a link. As in a shell, ** follows none, so there are no cycles.
func (p *filePattern) follows(link string) bool {
	depth := strings.Count(link, "/")
	return depth < len(p.leading) && p.leading[depth](link)
}

// match returns the file or directory that an entry shows to match, or "".
func (p *filePattern) match(entry string, isDir bool) string {
	if !p.directories {
		if isDir || !p.within(entry) {
			return ""
		}
		return entry
	}
	for name := range fromTop(entry) {
		if (name != entry || isDir) && p.within(name) {
			return name
		}
	}
	return ""
}

// listFiles makes an item of each output that matches. Its key has the columns that it shares with
// its task's key, and one more for its path.
func (f *filling) listFiles(ctx context.Context, source *outputs, memory *scratchMemory) (*foundList, error) {
	pattern, _ := parseFilePattern(f.Found.Files) // the submission has checked it
	places := placesOf(f.step.KeyColumns, source.step)
	inherited := len(slices.DeleteFunc(slices.Clone(places), func(place int) bool { return place < 0 }))
	if len(places) > inherited+1 {
		return nil, invalid("the key of each_file has one name for the file, and otherwise only key columns of %s", f.Found.From)
	}
	namesTask := source.step.HasKeys() && inherited == len(source.step.KeyColumns)
	list := &foundList{columns: f.step.KeyColumns}
	for _, from := range source.origins {
		names, err := from.list(ctx, &pattern, memory)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			row, value := textfile.Row{Text: from.dir + name}, strings.TrimPrefix(name, pattern.dir)
			if !namesTask {
				value = from.dir + value
			}
			for _, place := range places {
				if place < 0 {
					row.Values = append(row.Values, value)
				} else {
					row.Values = append(row.Values, from.key.Values()[place])
				}
			}
			if !blob.ValidName(row.Text) {
				return nil, invalid("%+.300q cannot name an item: use UTF-8 without backslashes or control characters", from.name(name))
			}
			if err := list.add(row, from); err != nil {
				return nil, err
			}
		}
	}
	return list, nil
}
