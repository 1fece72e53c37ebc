package textfile

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"io"
	"slices"
	"strings"
)

// Table is a CSV or TSV file whose first row names the columns.
type Table struct {
	Columns []string // only the first may be "", as R and pandas write it
	Rows    []Row
}

// Row is a row of a Table.
type Row struct {
	Line   int    // where it starts, from 1
	Text   string // as in the file
	Values []string
}

// separators are in the order in which they win a tie.
const separators = "\t,;|"

// ReadTable parses text from [Read]. The header decides whether tabs, commas, semicolons
// or bars separate the values. Values are never converted. Empty rows, empty columns and
// comments above the header are skipped. The name is used in errors.
func ReadTable(name string, text []byte) (*Table, error) {
	table, err := readTable(text)
	return table, inFile(name, err)
}

func readTable(text []byte) (*Table, error) {
	text, separator := findHeader(text)
	rows, err := readRows(text, separator, false)
	if errors.Is(err, csv.ErrBareQuote) {
		rows, err = readRows(text, separator, true)
	}
	if e, ok := errors.AsType[*csv.ParseError](err); ok {
		return nil, errorAt(e.StartLine, "", "%v: put the value in quotes, and write each quote in it twice", e.Err)
	}
	if err != nil {
		return nil, err
	}
	if len(rows) < 2 {
		return nil, errorAt(0, "", "it needs a row of column names, and at least one more")
	}
	header := rows[0]
	table := &Table{Rows: rows[1:]}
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
	return table, nil
}

// findHeader empties the comments above the header and Excel's "sep=" line, and returns the separator.
func findHeader(text []byte) (_ []byte, separator rune) {
	skipped := 0
	for line := range bytes.Lines(text) {
		content := strings.TrimSpace(string(line))
		named, isHint := strings.CutPrefix(strings.Trim(string(line), "\"\n"), "sep=")
		if isHint && len(named) == 1 && strings.Contains(separators, named) {
			separator = rune(named[0])
		} else if content != "" && !isComment(content) {
			break
		}
		skipped++
		text = text[len(line):]
	}
	return append(bytes.Repeat([]byte("\n"), skipped), text...), cmp.Or(separator, guessSeparator(text))
}

// isComment tells "# made by ..." from a header such as "#sample,reads".
func isComment(line string) bool {
	return line == "#" || strings.HasPrefix(line, "##") || strings.HasPrefix(line, "# ")
}

// guessSeparator prefers one that splits the first two lines alike, and then the most frequent in the first.
func guessSeparator(text []byte) rune {
	const sampleLines = 20
	var lines []string
	for line := range bytes.Lines(text) {
		if len(lines) == sampleLines {
			break
		}
		if len(bytes.TrimSpace(line)) > 0 {
			lines = append(lines, string(line))
		}
	}
	best := ','
	if len(lines) < 2 {
		return best
	}
	bestScore := 0
	for _, separator := range separators {
		score := countUnquoted(lines[0], separator)
		if score > 0 && score == countUnquoted(lines[1], separator) {
			score += len(lines[0])
		}
		// A table under a title must not pass as one column, so its separator has to be found.
		if score == 0 && bestScore == 0 && countUnquoted(lines[len(lines)-1], separator) > 0 && countUnquoted(lines[len(lines)-2], separator) > 0 {
			best = separator
		}
		if score > bestScore {
			best = separator
			bestScore = score
		}
	}
	return best
}

func countUnquoted(line string, separator rune) (n int) {
	for i, part := range strings.Split(line, `"`) {
		if i%2 == 0 {
			n += strings.Count(part, string(separator))
		}
	}
	return n
}

// readRows returns the rows that are not empty. With bareQuotes, a value such as 5" needs no quoting.
func readRows(text []byte, separator rune, bareQuotes bool) (rows []Row, err error) {
	r := csv.NewReader(bytes.NewReader(text))
	r.Comma = separator
	r.FieldsPerRecord = -1
	r.LazyQuotes = bareQuotes
	header, _, _ := bytes.Cut(bytes.TrimLeft(text, "\n"), []byte("\n"))
	r.TrimLeadingSpace = separator != '\t' && bytes.Contains(header, []byte(string(separator)+" "))
	for {
		start := r.InputOffset()
		values, err := r.Read()
		if err == io.EOF {
			return rows, nil
		}
		if err != nil {
			return nil, err
		}
		row := Row{Text: strings.Trim(string(text[start:r.InputOffset()]), "\n"), Values: values}
		row.Line, _ = r.FieldPos(0)
		if bareQuotes && strings.Contains(row.Text, "\n") { // a quote that is not closed would swallow rows
			return nil, &csv.ParseError{StartLine: row.Line, Err: csv.ErrQuote}
		}
		if !allEmpty(values) {
			rows = append(rows, row)
		}
	}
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
			return errorAt(row.Line, "", "it has %d value(s), but the header in line %d has %d (%.80s): remove any title or notes, and quote values that contain the separator",
				len(row.Values), header.Line, width, strings.Join(t.Columns, ", "))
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
			return errorAt(header.Line, "", "column %d has no name: the first row must name all columns, so remove any title above it", i+1)
		}
	}
	return nil
}
