package translate

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"holdfast/internal/lazyregexp"
)

// field is something that squeue, sinfo or sacct can show about a T.
type field[T any] struct {
	letter byte   // in --format, or 0
	names  string // in --Format, or in sacct's --format; separated by spaces
	header string
	value  func(*T) string
}

// column is a field with its layout, and the text that follows it.
type column[T any] struct {
	field[T]
	width  int // 0 is as wide as each value
	right  bool
	suffix string
}

const maxWidth = 10_000

var (
	letterPattern = lazyregexp.New(`%(\.?)-?(\d{0,4}|#)([A-Za-z])`)
	namePattern   = lazyregexp.New(`^([^:]+)(:(\.?)(\d{0,4})(.*))?$`)
)

// fitted is the width of a column that is as wide as its widest value.
const fitted = -1

// parseLetters reads a --format such as "%.18i %j".
func parseLetters[T any](format string, fields []field[T]) (columns []column[T], err error) {
	columns = []column[T]{{field: field[T]{value: func(*T) string { return "" }}}}
	done := 0
	for _, at := range letterPattern().FindAllStringSubmatchIndex(format, -1) {
		columns[len(columns)-1].suffix, done = format[done:at[0]], at[1]
		i := slices.IndexFunc(fields, func(f field[T]) bool { return f.letter == format[at[6]] })
		if i < 0 {
			return nil, fmt.Errorf("the format %s is not supported", format[at[0]:at[1]])
		}
		c := column[T]{field: fields[i], right: at[3] > at[2], width: int(number(format[at[4]:at[5]]))}
		if format[at[4]:at[5]] == "#" {
			c.width = fitted
		}
		columns = append(columns, c)
	}
	columns[len(columns)-1].suffix = format[done:]
	return columns, nil
}

// parseNames reads a --Format such as "jobid,name:.30".
func parseNames[T any](format string, fields []field[T]) (columns []column[T], err error) {
	for item := range strings.SplitSeq(format, ",") {
		m := namePattern().FindStringSubmatch(item)
		if m == nil {
			continue
		}
		i := slices.IndexFunc(fields, func(f field[T]) bool { return slices.Contains(strings.Fields(f.names), strings.ToLower(m[1])) })
		if i < 0 {
			return nil, fmt.Errorf("the field %.40q is not supported", m[1])
		}
		c := column[T]{field: fields[i], width: 20}
		if m[2] != "" {
			c.right, c.width, c.suffix = m[3] != "", int(number(m[4])), m[5]
		}
		columns = append(columns, c)
	}
	return columns, nil
}

// chooseColumns follows --format or --Format, and otherwise the fallback.
func chooseColumns[T any](options Options, fallback string, fields []field[T]) ([]column[T], error) {
	o, _ := options.Last("format", "Format")
	switch {
	case o.Name == "Format":
		return parseNames(o.Value, fields)
	case o.Value == "%all":
		var letters []string
		for _, f := range fields {
			if f.letter != 0 {
				letters = append(letters, "%"+string(f.letter))
			}
		}
		return parseLetters(strings.Join(letters, "|"), fields)
	case o.Name == "format":
		return parseLetters(o.Value, fields)
	}
	return parseLetters(fallback, fields)
}

// printable keeps a colleague's text from steering the terminal, or from adding a line.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, text)
}

// pad cuts or fills a text to a width, unless that is 0.
func pad(text string, width int, right bool) string {
	length := utf8.RuneCountInString(text)
	switch {
	case width == 0:
		return text
	case length > width:
		return string([]rune(text)[:width])
	case right:
		return strings.Repeat(" ", width-length) + text
	}
	return text + strings.Repeat(" ", width-length)
}

// uncutHeaders are of the columns whose values Slurm lets overflow.
var uncutHeaders = []string{"TIME", "TIME_LIMIT", "TIME_LEFT", "TIMELIMIT"}

func (c *column[T]) cell(value string) string {
	if len(value) > c.width && slices.Contains(uncutHeaders, c.header) {
		return value + c.suffix
	}
	return pad(printable(value), c.width, c.right) + c.suffix
}

func writeTable[T any](out io.Writer, columns []column[T], rows []T, header bool) error {
	for i := range columns {
		if c := &columns[i]; c.width == fitted {
			c.width = len(c.header)
			for j := range rows {
				c.width = max(c.width, len(c.value(&rows[j])))
			}
		}
	}
	w := bufio.NewWriterSize(out, 64<<10) // Flush reports what failed before
	if header {
		for _, c := range columns {
			_, _ = w.WriteString(pad(c.header, c.width, c.right) + c.suffix)
		}
		_ = w.WriteByte('\n')
	}
	// Most of an element's values are those of the row above, so each column keeps its last cell.
	values, cells := make([]string, len(columns)), make([]string, len(columns))
	for i := range rows {
		for j := range columns {
			if value := columns[j].value(&rows[i]); i == 0 || value != values[j] {
				values[j], cells[j] = value, columns[j].cell(value)
			}
			_, _ = w.WriteString(cells[j])
		}
		_ = w.WriteByte('\n')
	}
	return w.Flush()
}

func constant[T any](text string) func(*T) string { return func(*T) string { return text } }
