package textfile

import (
	"path"
	"slices"
	"strings"

	"holdfast/internal/lazyregexp"
)

// This file is about tables without a header. Their first row must not pass for one, since its task would be lost.

const confirmAdvice = "name the columns with " + columnsFlag + " if there is no header, or give the header's line with " + headerLineFlag

var (
	digits = lazyregexp.New(`\d+`)
	// timeOrPath matches a date, a time of day, a URL or a path.
	timeOrPath = lazyregexp.New(`^(\d{4}[-/]\d\d?[-/]\d\d?([T ]\d.*)?|\d\d?[./-]\d\d?[./-]\d{2,4}( \d.*)?|\d\d?:\d\d(:\d\d)?|\w+://.*|[~.]{0,2}/\w.*|\S+/\S+\.\w+)$`)
	// identifier matches a version, an e-mail address or a hash.
	identifier = lazyregexp.New(`^(v?\d+(\.\d+){2,}|[\w.+-]+@[\w-]+\.[\w.-]*\pL{2}|[0-9a-f]{32,})$`)
	// otherFormat matches the start of JSON, Python's values, XML, YAML, a table with a frame, and a comment of C.
	otherFormat = lazyregexp.New(`^\s*([\[{(]\s*($|["'\[{])|[\[(]-?[\d.]+[,\])]|<[?!/\pL].*>|---|[-*] \S|\+--|//|/\*)`)
	// otherList adds, for a single column: FASTA, FASTQ, an INI section, and a setting.
	otherList = lazyregexp.New(`^([>@]\S|\[.*\]$|[\w-]+(: |=)\S)`)
)

// checkFormat refuses a first line that belongs to no table.
func (r *reading) checkFormat() error {
	text := r.header.Text
	isOneColumn := len(r.header.Values) == 1
	if otherFormat().MatchString(text) || isOneColumn && (otherList().MatchString(text) || r.isAboveOtherList()) {
		return errorAt(r.header.Line, "", "it looks like another format (%.80q): write CSV, TSV or JSON, or give the header's line with %s", text, headerLineFlag)
	}
	return nil
}

// isAboveOtherList reports whether the header only introduces a list in YAML or JSON, or a block of Markdown.
func (r *reading) isAboveOtherList() bool {
	if len(r.data) == 0 {
		return false
	}
	next := strings.TrimSpace(r.data[0].Text)
	isYAML := strings.HasSuffix(r.header.Text, ":") && strings.HasPrefix(next, "- ")
	return isYAML || next == "[" || next == "{" || len(r.data) == 1 && isOneArray([]byte(next)) || strings.HasPrefix(r.header.Text, "```")
}

// checkHeader refuses a header that looks like one of the rows, or like a title above the real one.
// The rows must have as many values as there are columns.
func (t *Table) checkHeader(header Row) error {
	rows := t.Rows[:min(len(t.Rows), sampleRows)]
	if len(rows) > 0 && t.Columns[0] == "" && lacksName(Row{Values: t.Columns}, rows) { // as R and pandas write a header
		return nil
	}
	isCertain := namesNumberColumns(t.Columns, rows) > 0
	for column, name := range t.Columns {
		quotedAlone := len(rows) > 0 && strings.Contains(header.Text, `"`+name+`"`) && !strings.Contains(rows[0].Text, `"`+rows[0].Values[column]+`"`)
		if quotedAlone {
			continue
		}
		if isData(name) || !isCertain && resembles(name, columnOf(rows, column)) {
			return errorAt(header.Line, "", "it has %.80q where a column's name belongs, so it looks like data or a title: %s", name, confirmAdvice)
		}
	}
	if len(rows) < 2 || slices.ContainsFunc(rows[0].Values, isNumber) || looksLikeUnits(rows[0], rows[1:]) {
		return nil
	}
	if namesNumberColumns(rows[0].Values, rows[1:]) > 1 { // one word could be "auto" or "control"
		return errorAt(header.Line, "", "it could be a title, or the header: give %s as %d or %d", headerLineFlag, header.Line, rows[0].Line)
	}
	return nil
}

// isData reports whether a value is unlikely to be a name, whatever is below it.
func isData(value string) bool {
	words, numbers := strings.Fields(value), 0
	for _, word := range words {
		if isNumber(word) && digits().MatchString(word) {
			numbers++
		}
	}
	return numbers > 1 || numbers == 1 && len(words) == 1 || timeOrPath().MatchString(value) || identifier().MatchString(value)
}

// resembles reports whether a name equals one of its column's values but for digits, as s1 does s2, or has their file extension.
func resembles(name string, values []string) bool {
	shape, extension := digits().ReplaceAllString(name, "0"), path.Ext(name)
	return slices.ContainsFunc(values, func(value string) bool {
		return digits().ReplaceAllString(value, "0") == shape || len(extension) > 1 && path.Ext(value) == extension
	})
}

// namesNumberColumns counts the different words that stand above columns of numbers.
func namesNumberColumns(names []string, rows []Row) int {
	words := map[string]bool{}
	for column, name := range names {
		values := columnOf(rows, column)
		if isText(name) && len(values) > 0 && !slices.ContainsFunc(values, isText) {
			words[name] = true
		}
	}
	return len(words)
}

// headlessReading returns the reading in which the first row has a value for each of o.Columns.
// If there is none, it returns the one whose error will help most.
func headlessReading(text []byte, p preamble, o TableOptions) (reading, error) {
	candidates := ",\t;| "
	if o.Separator != 0 {
		candidates = string(o.Separator)
	}
	var all, plausible []reading
	for _, separator := range candidates {
		r := reading{separator: separator, header: Row{Line: p.lines + 1, Values: o.Columns}, headless: true}
		r.data, _ = r.rows(text, r.header.Line, true, sampleRows) // errors show when all is read
		if len(r.data) == 0 || len(candidates) == 1 {
			return r, nil
		}
		if separator != ' ' {
			all = append(all, r)
		}
		if r.splitsAlike() && (separator != ' ' || len(plausible) == 0) {
			plausible = append(plausible, r)
		}
	}
	if len(plausible) == 0 {
		return slices.MaxFunc(all, func(a, b reading) int { return len(a.data[0].Values) - len(b.data[0].Values) }), nil
	}
	plausible = prefer(plausible, func(r reading) bool { return r.separator == '\t' })
	return onlyReadable(text, plausible)
}
