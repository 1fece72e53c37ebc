package textfile

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// Table is a CSV, TSV or JSON file with an item in each row.
type Table struct {
	// Columns is empty for a JSON list of single values. In CSV and TSV only the first may be "", as R and pandas write it.
	Columns []string
	Keyed   bool // the rows are JSON objects, so another such table may have other columns
	Rows    []Row
	Notes   []string // what was assumed in reading it, for the user
}

// Row is a row of a Table.
type Row struct {
	Line   int    // where it starts, from 1
	Text   string // as in the file; of JSON, a string without its quotes and anything else on one line
	Values []string
}

// TableOptions decide between the readings of a table. A zero value is found out from the text.
type TableOptions struct {
	Separator  rune
	HeaderLine int // from 1; the lines above it are skipped
	// Columns names the columns of a table that has no header.
	Columns []string
	// OddRows is KeepOddRows or SkipOddRows. Without it, a table with a row that looks like a comment, units or totals is refused.
	OddRows string
	// MayBeEmpty accepts a text that is blank, or has only a header.
	MayBeEmpty bool
	// Uses reports whether the table's user asks for a column of some name, which shows that a line with it is the header. It may be nil.
	Uses func(column string) bool
	// Reserve is told about how many rows and values there are, before they take memory. Its error ends Parse. It may be nil.
	Reserve func(rows, values int) error
}

// Check refuses options that suit no table.
func (o TableOptions) Check() error {
	switch {
	case o.HeaderLine < 0:
		return fmt.Errorf("the header cannot be in line %d: lines count from 1", o.HeaderLine)
	case !slices.Contains([]string{"", KeepOddRows, SkipOddRows}, o.OddRows):
		return fmt.Errorf("--odd-rows (odd_rows) must be keep or skip, not %.40q", o.OddRows)
	case o.HeaderLine > 0 && len(o.Columns) > 0:
		return fmt.Errorf("%s is for a table without a header, so it excludes %s", columnsFlag, headerLineFlag)
	case filled(Row{Values: o.Columns}) < len(o.Columns):
		return fmt.Errorf("%s has an empty name", columnsFlag)
	}
	return nil
}

func (o TableOptions) usesAny(columns []string) bool {
	return o.Uses != nil && slices.ContainsFunc(columns, o.Uses)
}

// confirms reports whether the user has said that a row is the header.
func (o TableOptions) confirms(header Row) bool {
	return o.HeaderLine > 0 || o.usesAny(header.Values)
}

func (o TableOptions) reserve(rows, values int) error {
	if o.Reserve == nil {
		return nil
	}
	return o.Reserve(rows, values)
}

// ReadTable parses text from [Read]. It finds out whether that is JSON, or else what separates the
// values and which line is the header, and refuses a text that can be read in two ways. Values are
// never converted. Empty rows, empty columns, and comments and titles above the header are skipped.
// The name is used in errors, and its extension can mark JSON.
func ReadTable(name string, text []byte) (*Table, error) {
	return TableOptions{}.Parse(name, text)
}

// Parse is [ReadTable] with options.
func (o TableOptions) Parse(name string, text []byte) (*Table, error) {
	if err := o.Check(); err != nil {
		return nil, &Error{File: name, Err: err}
	}
	if o.MayBeEmpty && len(bytes.TrimSpace(text)) == 0 {
		return new(Table), nil
	}
	parse := o.parseSeparated
	if o.isJSON(name, text) {
		parse = o.parseJSON
	}
	table, err := parse(text)
	if err != nil {
		return nil, inFile(name, err)
	}
	return table, nil
}

// parseSeparated reads CSV or TSV.
func (o TableOptions) parseSeparated(text []byte) (*Table, error) {
	values := 0
	for _, separator := range []byte(separators + ": ") {
		values += bytes.Count(text, []byte{separator})
	}
	if err := o.reserve(countLines(text), values); err != nil {
		return nil, err
	}
	r, err := chooseReading(text, o)
	if err != nil {
		return nil, err
	}
	table, err := r.read(text, o.OddRows)
	if err == nil && !r.headless && !r.commented && !o.confirms(r.header) {
		err = table.checkHeader(r.header)
	}
	if err == nil && r.headless {
		err = table.settleOddRows(o.OddRows, oddStarts)
	}
	if err == nil {
		err = table.settleOddRows(o.OddRows, oddValues)
	}
	switch {
	case err != nil || len(table.Rows) > 0 || o.MayBeEmpty:
		return table, err
	case r.headless:
		return nil, errorAt(0, "", "it has no rows, so there is nothing to run")
	}
	return nil, errorAt(0, "", "it needs a row of column names, and at least one more")
}

// Read is [Read] and then Parse. It refuses a large table that exceeds the limits before
// holding it in memory. The caller applies them to the result.
func (o TableOptions) Read(name string, r io.Reader, l Limits) (*Table, error) {
	check := func(r io.Reader) error { return o.checkTable(name, NewReader(r), l) }
	text, err := readChecked(name, r, l.Bytes, check, func(r io.Reader) ([]byte, error) { return Read(name, r, l.Bytes) })
	if errors.Is(err, errNotUTF8) {
		return nil, fmt.Errorf(`%w (in Excel, as "CSV UTF-8")`, err)
	}
	if err != nil {
		return nil, err
	}
	return o.Parse(name, text)
}

// read returns a table that may have no rows, and also no columns.
func (r *reading) read(text []byte, oddRows string) (*Table, error) {
	rows, err := r.rows(text, r.header.Line, false, -1)
	if errors.Is(err, csv.ErrBareQuote) {
		rows, err = r.rows(text, r.header.Line, true, -1)
	}
	if err != nil {
		return nil, err
	}
	header := r.header
	switch {
	case r.headless:
	case len(rows) == 0:
		return new(Table), nil
	default:
		header, rows = rows[0], rows[1:]
	}
	table := &Table{Rows: rows}
	if err := table.settleOddRows(oddRows, oddLines); err != nil {
		return nil, err
	}
	if r.hasRowNames(table.Rows) {
		table.Columns = []string{""}
		table.Notes = append(table.Notes, "its header is one name short, so the first column was taken for row names")
	}
	if r.titled {
		table.Notes = append(table.Notes, fmt.Sprintf("line %d is its header, and what is above was skipped", header.Line))
	}
	for _, name := range header.Values {
		table.Columns = append(table.Columns, strings.TrimSpace(name))
	}
	if err := table.checkWidths(header, r.headless); err != nil {
		return nil, err
	}
	if len(table.Rows) == 0 {
		return table, nil
	}
	table.dropEmptyColumns()
	if err := table.checkNames(header); err != nil {
		return nil, err
	}
	table.noteJoinedRows(r.separator)
	return table, nil
}

// fromLine returns the text from a line on.
func fromLine(text []byte, line int) []byte {
	for ; line > 1 && len(text) > 0; line-- {
		_, text, _ = bytes.Cut(text, []byte("\n"))
	}
	return text
}

// rows returns up to limit rows that are not empty, from a line on; all if limit is negative.
// With bareQuotes, a value such as 5" needs no quoting. After an error it returns those before it.
func (r *reading) rows(text []byte, line int, bareQuotes bool, limit int) (rows []Row, err error) {
	text = fromLine(text, line)
	if r.commented {
		text = bytes.TrimPrefix(bytes.TrimLeft(text, " \t"), []byte("# "))
	}
	reader := r.newReader(bytes.NewReader(text), text, bareQuotes)
	for len(rows) != limit {
		start := reader.InputOffset()
		values, err := reader.Read()
		if err == io.EOF {
			break
		}
		if e, ok := errors.AsType[*csv.ParseError](err); ok {
			return rows, quoteError(line-1+e.StartLine, text[start:reader.InputOffset()], e.Err)
		}
		row := Row{Text: strings.Trim(string(text[start:reader.InputOffset()]), "\n"), Values: values}
		row.Line, _ = reader.FieldPos(0)
		row.Line += line - 1
		if bareQuotes && limit < 0 && strings.Contains(row.Text, "\n") { // a quote that is not closed would swallow rows
			return rows, quoteError(row.Line, []byte(row.Text), csv.ErrQuote)
		}
		isFooter := r.commented && len(rows) > 0 && isComment(row.Text)
		if !allEmpty(values) && !isFooter {
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// newReader reads a table that begins with start.
func (r *reading) newReader(table io.Reader, start []byte, bareQuotes bool) *csv.Reader {
	reader := csv.NewReader(table)
	reader.Comma = r.separator
	reader.FieldsPerRecord = -1
	reader.LazyQuotes = bareQuotes
	header, _, _ := bytes.Cut(bytes.TrimLeft(start, "\n"), []byte("\n"))
	reader.TrimLeadingSpace = r.separator == ' ' || r.separator != '\t' && bytes.Contains(header, []byte(string(r.separator)+" "))
	return reader
}

func quoteError(line int, row []byte, err error) error {
	if bytes.Contains(row, []byte(`\"`)) {
		return errorAt(line, "", `%w: write a quote in a value as "", not as \"; in R, use write.csv, or write.table with qmethod = "double"`, err)
	}
	return errorAt(line, "", "%w: put the value in quotes, and write each quote in it twice", err)
}

func allEmpty(values []string) bool { return strings.TrimSpace(strings.Join(values, "")) == "" }

// checkWidths allows empty values after the last column, and nothing else that would shift a value.
func (t *Table) checkWidths(header Row, headless bool) error {
	width := len(t.Columns)
	for width > 1 && t.Columns[width-1] == "" {
		width--
	}
	t.Columns = t.Columns[:width]
	for i, row := range t.Rows {
		fits := len(row.Values) >= width && allEmpty(row.Values[width:])
		switch {
		case !fits && headless:
			return errorAt(row.Line, "", "it has %d value(s), but %s names %d: name them all, quote values that contain the separator, or give %s", len(row.Values), columnsFlag, width, separatorFlag)
		case !fits:
			return errorAt(row.Line, "", "it has %d value(s), but the header in line %d has %d (%.80s): quote values that contain the separator, remove any notes, or give %s or %s",
				len(row.Values), header.Line, width, strings.Join(t.Columns, ", "), headerLineFlag, separatorFlag)
		case headless && slices.EqualFunc(row.Values, header.Values, strings.EqualFold):
			return errorAt(row.Line, "", "it is a header: remove it, or omit %s", columnsFlag)
		case slices.Equal(row.Values, header.Values):
			return errorAt(row.Line, "", "it repeats the column names of line %d: remove it", header.Line)
		}
		t.Rows[i].Values = row.Values[:width]
	}
	return nil
}

func (t *Table) dropEmptyColumns() {
	for column, name := range slices.Backward(t.Columns) {
		if name != "" || slices.ContainsFunc(t.Rows, func(row Row) bool { return strings.TrimSpace(row.Values[column]) != "" }) {
			continue
		}
		t.Columns = slices.Delete(t.Columns, column, column+1)
		for i := range t.Rows {
			t.Rows[i].Values = slices.Delete(t.Rows[i].Values, column, column+1)
		}
	}
}

func (t *Table) checkNames(header Row) error {
	for i, name := range t.Columns {
		if name == "" && i > 0 {
			return errorAt(header.Line, "", "column %d has no name: the header must name all columns; if it is another line, give %s", i+1, headerLineFlag)
		}
	}
	return nil
}
