package textfile

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/lazyregexp"
)

// This file decides, from a table's first rows, what separates its values and which line
// names its columns. Where two readings remain possible it refuses both.

const (
	sampleRows = 50

	separatorFlag  = "--separator (separator)"
	headerLineFlag = "--header-line (header_line)"
	columnsFlag    = "--columns (columns)"
)

// separators are tried in this order. A space counts only if none of the others does.
const separators = "\t,;|"

var (
	number       = lazyregexp.New(`^(?i)[-+]?((\d+([.,]\d*)?|\.\d+)(e[-+]?\d+)?|nan|inf)$`)
	decimalComma = lazyregexp.New(`\d,\d`)
)

// reading is one way to read a table.
type reading struct {
	separator rune
	header    Row
	commented bool  // the header starts with "# ", as NumPy writes it
	headless  bool  // the header is not in the text, and has the line of the first row
	data      []Row // the first rows
	titled    bool  // rows above the header are skipped
	doubt     error // why it must not be used without being asked for
}

// preamble is what comes before a table's first row.
type preamble struct {
	separator rune // from Excel's "sep=" line
	comment   Row  // the last one, without its mark; Values is unset
	lines     int
}

func readPreamble(text []byte) (p preamble) {
	for line := range bytes.Lines(text) {
		content := strings.TrimSpace(string(line))
		named, isHint := strings.CutPrefix(strings.Trim(string(line), "\"\n"), "sep=")
		switch {
		case isHint && len(named) == 1 && strings.Contains(separators, named):
			p.separator = rune(named[0])
		case isComment(content):
			p.comment = Row{}
			if rest, ok := strings.CutPrefix(content, "# "); ok {
				p.comment = Row{Line: p.lines + 1, Text: rest}
			}
		case content != "":
			return p
		}
		p.lines++
	}
	return p
}

// isComment tells "# made by ..." from a header such as "#sample,reads".
func isComment(line string) bool {
	return line == "#" || strings.HasPrefix(line, "##") || strings.HasPrefix(line, "# ")
}

// chooseReading returns the only plausible reading. If there is none, it returns the one
// whose error will help most.
func chooseReading(text []byte, o TableOptions) (reading, error) {
	p := readPreamble(text)
	if o.Separator == 0 {
		o.Separator = p.separator
	}
	if len(o.Columns) > 0 {
		return headlessReading(text, p, o)
	}
	if o.Separator != 0 {
		r := findHeader(text, p, o)
		return r, r.doubt
	}
	var all, plausible []reading
	for _, separator := range separators + " " {
		o.Separator = separator
		r := findHeader(text, p, o)
		if separator != ' ' {
			all = append(all, r)
		}
		if r.splitsAlike() && (separator != ' ' || len(plausible) == 0 && r.isSpaced()) {
			plausible = append(plausible, r)
		}
	}
	if len(plausible) == 0 {
		r := mostLikely(all)
		return r, r.doubt
	}
	plausible = prefer(plausible, func(r reading) bool { return r.separator == '\t' })
	plausible = prefer(plausible, func(r reading) bool { return !r.titled || !slices.ContainsFunc(r.header.Values, isNumber) })
	plausible = prefer(plausible, func(r reading) bool { return !r.separatorIsText() })
	top := slices.MinFunc(plausible, func(a, b reading) int { return a.header.Line - b.header.Line }).header
	plausible = prefer(plausible, func(r reading) bool { return strings.ContainsRune(top.Text, r.separator) }) // the others are part of values
	r, err := onlyReadable(text, plausible)
	if err != nil {
		return r, err
	}
	if r.mayBeOneDecimalColumn() {
		return r, errorAt(r.header.Line, "", "it could have two columns, or one with decimal commas: give %s as ',' for two, or ';' for one", separatorFlag)
	}
	return r, r.doubt
}

// onlyReadable returns the reading that fits all rows, or the first with an error if that decides nothing.
func onlyReadable(text []byte, readings []reading) (reading, error) {
	readings = prefer(readings, func(r reading) bool { _, err := r.read(text, SkipOddRows); return err == nil })
	r := readings[0]
	if len(readings) > 1 {
		return r, errorAt(r.header.Line, "", "its values could be separated by %q or by %q: choose with %s", r.separator, readings[1].separator, separatorFlag)
	}
	return r, nil
}

// prefer keeps the readings that are good, if any is.
func prefer(readings []reading, good func(reading) bool) []reading {
	if len(readings) > 1 {
		if kept := slices.DeleteFunc(slices.Clone(readings), func(r reading) bool { return !good(r) }); len(kept) > 0 {
			return kept
		}
	}
	return readings
}

// mostLikely is for a table of one column, or a broken one. That must not pass as one column.
func mostLikely(readings []reading) reading {
	score := func(r reading) int {
		if width := len(r.header.Values); width > 1 {
			return 1 + width
		}
		if n := len(r.data); n > 1 && len(r.data[n-1].Values) > 1 && len(r.data[n-2].Values) > 1 {
			return 2
		}
		if r.separator == '\t' && slices.ContainsFunc(r.data, func(row Row) bool { return filled(row) > 1 }) {
			return 2
		}
		if r.separator == ',' {
			return 1
		}
		return 0
	}
	return slices.MaxFunc(readings, func(a, b reading) int { return score(a) - score(b) })
}

// findHeader returns the reading for o.Separator.
func findHeader(text []byte, p preamble, o TableOptions) reading {
	r := reading{separator: o.Separator}
	first := p.lines + 1
	if o.HeaderLine > 0 {
		first = o.HeaderLine
		r.commented = bytes.HasPrefix(fromLine(text, first), []byte("# "))
	}
	rows, _ := r.rows(text, first, true, sampleRows) // errors show when all is read
	if len(rows) == 0 {
		r.header.Line = first
		return r
	}
	r.header = rows[0]
	r.data = rows[1:]
	if o.HeaderLine > 0 {
		return r
	}
	r.skipTitles()
	if !r.titled && p.comment.Text != "" {
		r.considerComment(text, p.comment)
	}
	if o.confirms(r.header) {
		r.doubt = nil
		return r
	}
	if r.doubt == nil && !r.commented {
		r.doubt = r.checkFormat()
	}
	if r.doubt == nil && r.mayBeTitle() {
		r.doubt = errorAt(r.header.Line, "", "it could be a title, or the header: give %s as %d or %d", headerLineFlag, r.header.Line, r.data[0].Line)
	}
	return r
}

// mayBeTitle recognizes "Results, March" above "name,file": only the header is punctuated as
// a sentence, and the next row could name the columns.
func (r *reading) mayBeTitle() bool {
	if r.commented || len(r.data) < 2 || !r.isProse(r.header) || slices.ContainsFunc(r.data, r.isProse) {
		return false
	}
	next := r.data[0]
	return filled(next) == len(r.header.Values) && !slices.ContainsFunc(next.Values, isNumber)
}

// skipTitles moves the header below rows that name too few columns to be one.
func (r *reading) skipTitles() {
	rows := append([]Row{r.header}, r.data...)
	if r.namesAllColumns() {
		return
	}
	for i := 1; i+1 < len(rows); i++ {
		below := reading{separator: r.separator, header: rows[i], data: rows[i+1:], titled: true}
		if filled(rows[i]) < 2 || !below.namesAllColumns() || !below.splitsAlike() {
			continue
		}
		setApart := rows[i].Line > rows[i-1].Line+1
		for _, title := range rows[:i] {
			if n := filled(title); n > 1 && (n >= filled(rows[i]) || !setApart && 2*n > filled(rows[i])) {
				return
			}
		}
		if slices.ContainsFunc(below.data, func(row Row) bool { return len(row.Values) < len(below.data[0].Values) }) {
			return
		}
		if !setApart && !below.isClearlyBelow(rows[i-1]) {
			below.doubt = errorAt(rows[i-1].Line, "", "it could be a title, or the header: give the header's line with %s, and for one column also %s tab", headerLineFlag, separatorFlag)
		}
		*r = below
		return
	}
}

// isClearlyBelow reports whether the row above the header is a title, and not the name of
// the only column, whose values contain the separator.
func (r *reading) isClearlyBelow(title Row) bool {
	switch {
	case r.namesNumbers():
		return true
	case slices.ContainsFunc(r.header.Values, isNumber):
		return false
	case len(title.Values) > 1 || r.separator == '\t':
		return true
	}
	return strings.Contains(title.Text, " ") && !r.isProse(r.header)
}

// considerComment makes a comment the header if the row below it is data.
func (r *reading) considerComment(text []byte, comment Row) {
	above := reading{separator: r.separator, commented: true}
	rows, _ := above.rows(text, comment.Line, true, sampleRows)
	if len(rows) < 2 || rows[0].Line != comment.Line || filled(rows[0]) != len(rows[1].Values) {
		return
	}
	above.header = rows[0]
	above.data = rows[1:]
	isSentence := r.isProse(comment) && !r.isProse(r.header) || filled(rows[0]) == 1 && strings.Contains(comment.Text, " ")
	switch {
	case allNumbers(r.header) && !(filled(rows[0]) == 1 && strings.ContainsAny(comment.Text, separators)):
		*r = above
	case r.namesNumbers() || isSentence:
	case slices.ContainsFunc(r.header.Values, isNumber):
		*r = above
	default:
		r.doubt = errorAt(comment.Line, "", "it could be a comment, or the header: give %s as %d or %d", headerLineFlag, comment.Line, r.header.Line)
	}
}

// namesAllColumns reports whether each column with data has a name. The first need not.
func (r *reading) namesAllColumns() bool {
	if r.hasRowNames(r.data) {
		return true
	}
	first := len(r.header.Values)
	for _, row := range append([]Row{r.header}, r.data...) {
		if at := slices.IndexFunc(row.Values, isFilled); at >= 0 {
			first = min(first, at)
		}
	}
	for _, row := range r.data {
		for i, value := range row.Values {
			named := i < len(r.header.Values) && (i == first || isFilled(r.header.Values[i]))
			if isFilled(value) && !named {
				return false
			}
		}
	}
	return true
}

// hasRowNames recognizes R's write.table, whose header lacks the first column.
func (r *reading) hasRowNames(rows []Row) bool {
	width := len(r.header.Values) + 1
	quoted := func(row Row) bool { return strings.HasPrefix(row.Text, `"`) }
	if r.headless || len(rows) == 0 || filled(r.header) != width-1 || !quoted(r.header) && (r.separator != '\t' || width == 2) {
		return false
	}
	names := map[string]bool{}
	lastIsUsed := false
	for _, row := range rows {
		if len(row.Values) != width || names[row.Values[0]] || quoted(row) != quoted(r.header) {
			return false
		}
		names[row.Values[0]] = true
		lastIsUsed = lastIsUsed || isFilled(row.Values[width-1])
	}
	return lastIsUsed
}

// splitsAlike reports whether the separator divides the header and the first row into the same columns.
func (r *reading) splitsAlike() bool {
	if len(r.data) == 0 {
		return false
	}
	if r.hasRowNames(r.data) {
		return true
	}
	names, values := r.header.Values, r.data[0].Values
	shared := min(len(names), len(values))
	return shared > 1 && allEmpty(names[shared:]) && allEmpty(values[shared:])
}

// isSpaced reports whether spaces separate values, as R and NumPy have it by default, and not words.
func (r *reading) isSpaced() bool {
	if r.titled {
		return false
	}
	quotedNames := strings.HasPrefix(r.header.Text, `"`) && strings.Contains(r.header.Text, `" "`)
	return quotedNames || r.hasRowNames(r.data) || !slices.ContainsFunc(r.data, func(row Row) bool { return !allNumbers(row) })
}

// isProse reports whether a row has the separator only before a space, as a sentence does.
func (r *reading) isProse(row Row) bool {
	separator := string(r.separator)
	n := strings.Count(row.Text, separator)
	return n > 0 && n == strings.Count(row.Text, separator+" ")
}

// separatorIsText reports whether each separator could be punctuation, or a decimal comma in the data.
func (r *reading) separatorIsText() bool {
	return r.isProse(r.header) && !slices.ContainsFunc(r.data, func(row Row) bool {
		row.Text = decimalComma().ReplaceAllString(row.Text, "0")
		return strings.ContainsRune(row.Text, r.separator) && !r.isProse(row)
	})
}

// mayBeOneDecimalColumn recognizes "size, mm" above "2,5".
func (r *reading) mayBeOneDecimalColumn() bool {
	return r.separator == ',' && !r.commented && r.isProse(r.header) && !slices.ContainsFunc(r.data, func(row Row) bool { return !isNumber(row.Text) })
}

// namesNumbers reports whether the header has text above a column of numbers.
func (r *reading) namesNumbers() bool {
	for i, name := range r.header.Values {
		hasText := slices.ContainsFunc(r.data, func(row Row) bool { return i >= len(row.Values) || !isNumber(row.Values[i]) })
		if len(r.data) > 0 && !hasText && isFilled(name) && !isNumber(name) {
			return true
		}
	}
	return false
}

func isNumber(value string) bool { return number().MatchString(strings.TrimSpace(value)) }
func isFilled(value string) bool { return strings.TrimSpace(value) != "" }

func allNumbers(row Row) bool {
	return !strings.HasPrefix(row.Text, `"`) && !slices.ContainsFunc(row.Values, func(value string) bool { return !isNumber(value) })
}

func filled(row Row) (n int) {
	for _, value := range row.Values {
		if isFilled(value) {
			n++
		}
	}
	return n
}

// ParseSeparator reads the name of a separator: "tab", "space" or the character itself. "" is none.
func ParseSeparator(name string) (rune, error) {
	switch {
	case name == "":
		return 0, nil
	case name == "tab" || name == `\t`:
		return '\t', nil
	case name == "space":
		return ' ', nil
	case len(name) == 1 && strings.Contains(separators+" :", name):
		return rune(name[0]), nil
	}
	return 0, fmt.Errorf("%s is not a separator: use one of , ; | : or the word tab or space", strconv.Quote(name))
}
