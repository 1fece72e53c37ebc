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

// Table is a CSV or TSV file whose first row names the columns.
type Table struct {
	Columns []string // only the first may be "", as R and pandas write it
	Rows    []Row
	Notes   []string // what was assumed in reading it, for the user
}

// Row is a row of a Table.
type Row struct {
	Line   int    // where it starts, from 1
	Text   string // as in the file
	Values []string
}

// TableOptions decide between the readings of a table. A zero value is found out from the text.
type TableOptions struct {
	Separator  rune
	HeaderLine int // from 1; the lines above it are skipped
	// OddRows is KeepOddRows or SkipOddRows. Without it, a table with a row that looks like a comment, units or totals is refused.
	OddRows string
	// MayBeEmpty accepts a text that is blank, or has only a header.
	MayBeEmpty bool
}

// ReadTable parses text from [Read]. It finds out what separates the values and which line
// is the header, and refuses a text that can be read in two ways. Values are never converted.
// Empty rows, empty columns, and comments and titles above the header are skipped. The name
// is used in errors.
func ReadTable(name string, text []byte) (*Table, error) {
	return TableOptions{}.Parse(name, text)
}

// Parse is [ReadTable] with options.
func (o TableOptions) Parse(name string, text []byte) (*Table, error) {
	if o.MayBeEmpty && len(bytes.TrimSpace(text)) == 0 {
		return new(Table), nil
	}
	r, err := chooseReading(text, o)
	if err != nil {
		return nil, inFile(name, err)
	}
	table, err := r.read(text)
	if o.MayBeEmpty && errors.Is(err, errNoRows) {
		return &Table{Columns: r.header.Values}, nil
	}
	if err == nil {
		err = table.settleOddRows(o.OddRows)
	}
	if err != nil {
		return nil, inFile(name, err)
	}
	return table, nil
}

// Read is [Read] and then Parse. It refuses a large table that exceeds the limits before
// holding it in memory. The caller applies them to the result.
func (o TableOptions) Read(name string, r io.Reader, l Limits) (*Table, error) {
	check := func(r io.Reader) error { return o.checkTable(NewReader(r), l) }
	text, err := readChecked(name, r, l.Bytes, check, func(r io.Reader) ([]byte, error) { return Read(name, r, l.Bytes) })
	if errors.Is(err, errNotUTF8) {
		return nil, fmt.Errorf(`%w (in Excel, as "CSV UTF-8")`, err)
	}
	if err != nil {
		return nil, err
	}
	return o.Parse(name, text)
}

var errNoRows = errors.New("it needs a row of column names, and at least one more")

func (r *reading) read(text []byte) (*Table, error) {
	rows, err := r.rows(text, r.header.Line, false, -1)
	if errors.Is(err, csv.ErrBareQuote) {
		rows, err = r.rows(text, r.header.Line, true, -1)
	}
	if err != nil {
		return nil, err
	}
	if len(rows) < 2 {
		return nil, &Error{Err: errNoRows}
	}
	header := rows[0]
	table := &Table{Rows: rows[1:]}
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
	if err := table.checkWidths(header); err != nil {
		return nil, err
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
func (t *Table) checkWidths(header Row) error {
	width := len(t.Columns)
	for width > 1 && t.Columns[width-1] == "" {
		width--
	}
	t.Columns = t.Columns[:width]
	for i, row := range t.Rows {
		if len(row.Values) < width || !allEmpty(row.Values[width:]) {
			return errorAt(row.Line, "", "it has %d value(s), but the header in line %d has %d (%.80s): quote values that contain the separator, remove any notes, or give %s or %s",
				len(row.Values), header.Line, width, strings.Join(t.Columns, ", "), headerLineFlag, separatorFlag)
		}
		if slices.Equal(row.Values, header.Values) {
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
