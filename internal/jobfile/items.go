package jobfile

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/lazyregexp"
	"holdfast/internal/textfile"
)

// RowPrefix starts the variable that holds a column's value.
const RowPrefix = "HOLDFAST_ROW_"

const (
	maxColumns = 256

	// These are the server's limits, so that an error can speak of the file.
	maxRows     = 1_000_000
	maxRowBytes = 16 << 10
)

// Limits bound an array's table or list. The size is that of the most rows, at 1 KiB each.
var Limits = textfile.Limits{Bytes: (maxRows + 1) << 10, Rows: maxRows, RowBytes: maxRowBytes, Columns: maxColumns}

var (
	placeholder = lazyregexp.New(`\{[^{}]*\}`)
	rowVariable = lazyregexp.New(RowPrefix + `\w+`)
)

// RowItems returns an item for each row of a CSV, TSV or JSON file. The name is used in errors.
func RowItems(name string, text []byte) ([]client.Item, error) {
	table, err := textfile.ReadTable(name, text)
	if err != nil {
		return nil, err
	}
	return TableItems(name, table)
}

// TableItems returns an item for each row of a table. The name is used in errors.
func TableItems(name string, table *textfile.Table) ([]client.Item, error) {
	names, err := CheckTable(name, table)
	if err != nil {
		return nil, err
	}
	items := make([]client.Item, len(table.Rows))
	for i, row := range table.Rows {
		items[i] = RowItem(names, row)
	}
	return items, nil
}

// RowItem returns the item of a row. names are from CheckTable. Without any, the item is a line.
func RowItem(names []string, row textfile.Row) client.Item {
	if len(names) == 0 {
		return client.Item{Line: row.Text}
	}
	item := client.Item{Line: row.Text, Values: make(map[string]string, len(names))}
	for column, value := range row.Values {
		item.Values[names[column]] = value
	}
	return item
}

// CheckTable applies the limits of an array to a table, and returns the names that its columns have in an item's values.
func CheckTable(name string, table *textfile.Table) (names []string, _ error) {
	if len(table.Rows) > maxRows {
		return nil, fmt.Errorf("%s has %d rows (max %d): split it, or let each task handle several", name, len(table.Rows), maxRows)
	}
	if len(table.Columns) > maxColumns {
		return nil, fmt.Errorf("%s has %d columns (max %d): remove those that the tasks do not need", name, len(table.Columns), maxColumns)
	}
	for i, column := range table.Columns {
		variable := cmp.Or(client.ValueName(column), strconv.Itoa(i+1))
		if other := slices.Index(names, variable); other >= 0 {
			return nil, fmt.Errorf("%s: the columns %.70q and %.70q would both be %s%s: rename one", name, table.Columns[other], column, RowPrefix, variable)
		}
		names = append(names, variable)
	}
	for _, row := range table.Rows {
		if len(row.Text) > maxRowBytes {
			return nil, fmt.Errorf("%s line %d: the row has %d bytes (max %d): put long values in files, for --each-input", name, row.Line, len(row.Text), maxRowBytes)
		}
	}
	return names, nil
}

// CheckRowVariables refuses a command that names a column which its items lack. A shell
// would run every task with an empty value.
func CheckRowVariables(step *client.StepSpec) error {
	if len(step.Items) == 0 {
		return nil
	}
	values := step.Items[0].Values
	for _, name := range rowVariables(step.Command) {
		_, isColumn := values[name]
		namesLine := len(values) == 0 && len(step.Key) == 1 && client.ValueName(step.Key[0]) == name
		switch {
		case isColumn || namesLine:
		case len(values) == 0:
			return fmt.Errorf("the command uses %s%s, but the items have no columns: use HOLDFAST_ARRAY_LINE, or name them with --columns (columns)", RowPrefix, name)
		default:
			return fmt.Errorf("the command uses %s%s, but the list has the columns %s", RowPrefix, name, ListColumns(values, RowPrefix, ""))
		}
	}
	return nil
}

// ListColumns lists the names of an item's values for a message.
func ListColumns(values map[string]string, before, after string) string {
	var names []string
	for name := range values {
		names = append(names, before+name+after)
	}
	slices.Sort(names)
	return fmt.Sprintf("%.500s", strings.Join(names, ", "))
}

// AddItemInputs gives each of a step's lines or items an input for each template, PATH[:NAME].
// In a template, {} stands for the line, and {COLUMN} for a value. Relative paths start at dir.
// For a step without lines or items, a single template may be a pattern of objects in a bucket.
func AddItemInputs(step *client.StepSpec, templates []string, dir string, followLinks bool) error {
	if len(templates) == 0 {
		return nil
	}
	for _, line := range step.Lines {
		step.Items = append(step.Items, client.Item{Line: line})
	}
	step.Lines = nil
	if len(step.Items) == 0 && len(templates) == 1 && isObjectPattern(templates[0]) {
		step.EachObject = templates[0]
		return nil
	}
	if len(step.Items) == 0 {
		return errors.New("it needs lines or rows, from --each-line or --each-row, or must be one pattern such as s3://BUCKET/DIR/*; " +
			"in a pattern, braces list alternatives with commas, as in {1,2,3}, and take no range or single word")
	}
	for _, template := range templates {
		local, name, err := splitTemplate(template)
		if err != nil {
			return fmt.Errorf("%q: %w", template, err)
		}
		if !placeholder.MatchString(local) {
			return fmt.Errorf("%q has no {} or {COLUMN}: give an input that all tasks share to --input (inputs)", template)
		}
		for i := range step.Items {
			item := &step.Items[i]
			in, err := itemInput(item, local, name, dir)
			if err == nil && in.URL != "" && name != "" && !client.IsURL(template) {
				in, err = namedURLInput(item, template, in.URL)
			}
			if err == nil && in.URL != "" && strings.Contains(local, "?") && !strings.Contains(template, "#:") {
				_, _, err = client.ParseInputURL(in.URL + ":" + in.Name) // only its value shows whether a name continues the query
			}
			if err != nil {
				return fmt.Errorf("%q: item %d (%.80q): %w", template, i+1, item.Line, err)
			}
			in.FollowLinks = followLinks && in.Path != ""
			if in.Path != "" || in.URL != "" {
				item.Inputs = append(item.Inputs, in)
			}
		}
	}
	return nil
}

// isObjectPattern reports whether a template is a URL whose braces, if any, hold alternatives such as {1,2}.
func isObjectPattern(template string) bool {
	return client.IsURL(template) && !slices.ContainsFunc(placeholder().FindAllString(template, -1), func(p string) bool {
		return !strings.Contains(p, ",")
	})
}

// splitTemplate splits at the last colon that belongs to no drive, host or placeholder.
func splitTemplate(template string) (local, name string, _ error) {
	if client.IsURL(template) {
		return splitURLTemplate(template)
	}
	masked := placeholder().ReplaceAllStringFunc(template, func(p string) string { return strings.Repeat("_", len(p)) })
	colon := strings.LastIndexByte(masked, ':')
	if colon < len(filepath.VolumeName(template)) {
		return template, "", nil
	}
	return template[:colon], template[colon+1:], nil
}

// splitURLTemplate is client.ParseInputURL, from which it hides what is inside the placeholders.
func splitURLTemplate(template string) (url, name string, _ error) {
	hidden := map[string]string{}
	masked := placeholder().ReplaceAllStringFunc(template, func(p string) string {
		mask := fmt.Sprintf("{%d}", len(hidden))
		hidden[mask] = p
		return mask
	})
	unmask := func(text string) string {
		return placeholder().ReplaceAllStringFunc(text, func(mask string) string { return cmp.Or(hidden[mask], mask) })
	}
	url, name, err := client.ParseInputURL(masked)
	if err != nil {
		return "", "", errors.New(unmask(err.Error()))
	}
	return unmask(url), unmask(name), nil
}

// namedURLInput applies the rules for URLs to a template such as {url}:NAME, once its value has turned out to be one.
func namedURLInput(item *client.Item, template, value string) (client.Input, error) {
	scheme, _, _ := strings.Cut(value, "://")
	start := scheme + "://host/"
	url, name, err := splitURLTemplate(start + template)
	if err != nil {
		return client.Input{}, err
	}
	return itemInput(item, strings.TrimPrefix(url, start), name, "")
}

// itemInput returns no input if its whole path is one empty value, as for an optional file.
func itemInput(item *client.Item, local, name, dir string) (in client.Input, err error) {
	in.Path, err = expand(local, item)
	if errors.Is(err, errEmptyValue) && placeholder().FindString(local) == local {
		return client.Input{}, nil
	}
	if err != nil {
		return in, err
	}
	if in.Name, err = expand(name, item); err != nil {
		return in, err
	}
	in.Name = filepath.ToSlash(in.Name)
	if client.IsURL(in.Path) {
		return client.Input{URL: strings.TrimSpace(in.Path), Name: in.Name}, nil
	}
	// The task finds a relative path where its line says.
	if same := path.Clean(filepath.ToSlash(in.Path)); in.Name == "" && blob.ValidName(same) {
		in.Name = same
	}
	file := in.Path
	if !filepath.IsAbs(file) {
		file = filepath.Join(dir, file)
	}
	if _, err := os.Stat(file); err != nil {
		return in, fmt.Errorf("%q: %w", file, errors.Unwrap(err))
	}
	return in, nil
}

var errEmptyValue = errors.New("is empty")

func expand(template string, item *client.Item) (text string, err error) {
	text = placeholder().ReplaceAllStringFunc(template, func(p string) string {
		value, ok := item.Values[client.ValueName(p)]
		switch {
		case p == "{}" && item.Values == nil:
			value = item.Line
		case !ok && strings.Contains(p, ","):
			err = fmt.Errorf("alternatives such as %s work only in a pattern of objects, without lines or rows: give an input for each", p)
		case item.Values == nil:
			err = fmt.Errorf("%s is not {}, and lines have no columns: use --each-row (each_row)", p)
		case !ok:
			err = fmt.Errorf("%s is not a column: use %s", p, strings.ToLower(ListColumns(item.Values, "{", "}")))
		}
		if err == nil && strings.TrimSpace(value) == "" {
			err = fmt.Errorf("%s %w", p, errEmptyValue)
		}
		return value
	})
	return text, err
}
