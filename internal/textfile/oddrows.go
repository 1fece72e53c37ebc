package textfile

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/lazyregexp"
)

// The choices for a row that looks like a comment, units, totals or a count of rows. Only the user knows that it is no data.
const (
	KeepOddRows = "keep"
	SkipOddRows = "skip"
)

// maxFooterRows is how many of the last rows may be totals, as in Total, Mean and Median.
const maxFooterRows = 3

const totalWords = `((grand|sub|column)[ -]?)?(totals?|totale|totaal|summe|somme|suma|gesamt(summe|ergebnis)?|insgesamt|итого|合计|合計|σ)`

var (
	// onlyTotal is the label of a total whatever its numbers. The next two can also name a method or a kit.
	onlyTotal = lazyregexp.New(`(?i)^\W*` + totalWords + `[ :*]*(\(.*\))?[ :*]*$`)
	sumLabel  = lazyregexp.New(`(?i)^\W*(` + totalWords + `|sums?|all|overall)($|[ :(*])`)
	meanLabel = lazyregexp.New(`(?i)^\W*(mean|average|avg|overall|mittelwert)($|[ :(*])`)

	rowCount = lazyregexp.New(`^\((\d+) (\pL[\pL ]*)\)$`)
	ruler    = lazyregexp.New(`^[-=+|:,;\s]*(---|===)[-=+|:,;\s]*$`)

	bracketed  = lazyregexp.New(`^(\[.*\]|\(.*\))$`)
	unitsLabel = lazyregexp.New(`(?i)^\W*(units?|einheit(en)?|unités?)\W*$`)
	unit       = lazyregexp.New(`^(([pnuµμmcdkMG]?(g|m|l|L|s|mol|Hz|Pa|V|W|J|bp|Da)|[pnuµμm]M|[kMGT]i?[bB]|min|sec|h|hr|yr|ppm|rpm|psi|lbs?|ft|deg|USD|EUR|` +
		`(second|minute|hour|day|week|month|year|gram|meter|metre|percent|read|cell|byte)s?)[23²³]?(/\S+)?|%|‰|°.?|\$|€)$`)
)

// oddRows is a kind of row that is probably no data.
type oddRows struct {
	what string
	find func([]Row) []Row
}

var (
	// oddLines need not have a value for each column, and oddValues must.
	oddLines  = []oddRows{{"a count of rows", findRowCount}, {"a line under the header", findRuler}}
	oddValues = []oddRows{{"a comment", findComments}, {"units", findUnits}, {"a total", findTotals}}
	// oddStarts are looked for only in a table without a header, where nothing marks the first row.
	oddStarts = []oddRows{{"a title", findTitle}}
)

// settleOddRows applies the user's choice to some kinds of rows, and refuses them without one.
func (t *Table) settleOddRows(choice string, kinds []oddRows) error {
	if choice == KeepOddRows {
		return nil
	}
	for _, odd := range kinds {
		found := odd.find(t.Rows)
		if len(found) == 0 {
			continue
		}
		if choice == "" {
			return errorAt(found[0].Line, "", "it looks like %s (%.80q): remove it, or give --odd-rows (odd_rows) skip to leave it out or keep to run it as a task", odd.what, found[0].Text)
		}
		lines := map[int]bool{}
		for _, row := range found {
			lines[row.Line] = true
		}
		t.Rows = slices.DeleteFunc(t.Rows, func(row Row) bool { return lines[row.Line] })
	}
	return nil
}

// findRowCount returns a last row such as psql's "(2 rows)". In another language, its number must be right.
func findRowCount(rows []Row) []Row {
	last := len(rows) - 1
	if last < 0 {
		return nil
	}
	match := rowCount().FindStringSubmatch(strings.TrimSpace(rows[last].Text))
	if match == nil || match[1] != strconv.Itoa(last) && !strings.HasPrefix(match[2], "row") {
		return nil
	}
	return rows[last:]
}

// findRuler returns the first row if it underlines the header, as in Markdown.
func findRuler(rows []Row) []Row {
	if len(rows) > 0 && ruler().MatchString(rows[0].Text) {
		return rows[:1]
	}
	return nil
}

// findTitle returns the first row if it has one value, and the others have all of three or more.
func findTitle(rows []Row) []Row {
	isSparse := func(row Row) bool { return filled(row) < max(3, len(row.Values)) }
	if len(rows) > 1 && filled(rows[0]) == 1 && !slices.ContainsFunc(rows[1:], isSparse) {
		return rows[:1]
	}
	return nil
}

// findComments returns the rows that are commented out. If all start with #, as colours do, none is.
func findComments(rows []Row) (comments []Row) {
	for _, row := range rows {
		if strings.HasPrefix(row.Text, "#") && !isMissing(row.Values[0]) { // Excel's #N/A is a value
			comments = append(comments, row)
		}
	}
	if len(comments) == len(rows) {
		return nil
	}
	return comments
}

// findUnits returns the first row if it has the units of the others.
func findUnits(rows []Row) []Row {
	if len(rows) > 1 && looksLikeUnits(rows[0], rows[1:min(len(rows), sampleRows)]) {
		return rows[:1]
	}
	return nil
}

// findTotals returns those of the last rows that sum up the ones above. The first row is never one.
func findTotals(rows []Row) (totals []Row) {
	var above []Row
	for i := max(1, len(rows)-maxFooterRows); i < len(rows); i++ {
		if totals == nil {
			above = rows[:i]
		}
		if looksLikeTotals(rows[i], above) {
			totals = append(totals, rows[i])
		}
	}
	return totals
}

// noteJoinedRows points out lines that each look like a row, but that stray quotes, such as
// ditto marks, have made into one.
func (t *Table) noteJoinedRows(separator rune) {
	isPartial := func(line string) bool { return strings.Count(line, string(separator)) < len(t.Columns)-1 }
	for _, row := range t.Rows {
		breaks := strings.Count(row.Text, "\n")
		if breaks > 0 && !slices.ContainsFunc(strings.Split(row.Text, "\n"), isPartial) {
			t.Notes = append(t.Notes, fmt.Sprintf("lines %d to %d count as one row, because a quoted value spans them: remove the quotes if they are separate rows", row.Line, row.Line+breaks))
			return
		}
	}
}

// isMissing reports whether a value is one of the usual ways to write none.
func isMissing(value string) bool {
	return slices.Contains([]string{"", "-", ".", "na", "n/a", "#n/a", "nan", "null", "none"}, strings.ToLower(strings.TrimSpace(value)))
}

// columnOf returns the values that some rows have in a column, without the missing ones.
func columnOf(rows []Row, column int) (values []string) {
	for _, row := range rows {
		if value := row.Values[column]; !isMissing(value) {
			values = append(values, strings.TrimSpace(value))
		}
	}
	return values
}

func isText(value string) bool { return !isMissing(value) && !isNumber(value) }

// lacksName reports whether a row leaves the first column empty, and none of some others does.
func lacksName(row Row, others []Row) bool {
	isUnnamed := func(r Row) bool { return isMissing(r.Values[0]) }
	return isUnnamed(row) && !slices.ContainsFunc(others, isUnnamed)
}

// looksLikeUnits reports whether a row without numbers has text above numbers, or brackets above none.
// In a row with a name, one word above numbers must be a known unit, because it could be "auto" or "control".
func looksLikeUnits(row Row, below []Row) bool {
	if slices.ContainsFunc(row.Values, isNumber) {
		return false
	}
	name := strings.TrimSpace(row.Values[0])
	unnamed := lacksName(row, below) || unitsLabel().MatchString(name) || bracketed().MatchString(name)
	words := 0
	for column, value := range row.Values {
		value = strings.TrimSpace(value)
		values := columnOf(below, column)
		if len(values) == 0 || value == "" {
			continue
		}
		aboveNumbers := !slices.ContainsFunc(values, isText)
		aloneInBrackets := bracketed().MatchString(value) && !slices.ContainsFunc(values, bracketed().MatchString)
		isUnit := aloneInBrackets || unit().MatchString(value)
		if unnamed && (aboveNumbers || aloneInBrackets) || aboveNumbers && isUnit {
			return true
		}
		if aboveNumbers && !isMissing(value) {
			words++
		}
	}
	return words > 1 && words == len(row.Values)
}

// looksLikeTotals reports whether a row is called a total, or has sums or means under such a label or none.
// A sum alone is often chance, as in 1, 2, 3.
func looksLikeTotals(row Row, above []Row) bool {
	at := slices.IndexFunc(row.Values, isText)
	if at < 0 {
		return lacksName(row, above) && hasAggregate(row, above, isSumOf)
	}
	label := strings.TrimSpace(row.Values[at])
	labelsOnlyThis := func(pattern *regexp.Regexp) bool {
		return pattern.MatchString(label) && !slices.ContainsFunc(columnOf(above, at), pattern.MatchString)
	}
	if labelsOnlyThis(onlyTotal()) && len(row.Values) > 1 && !hasOwnText(row, above, at) {
		return true
	}
	return labelsOnlyThis(sumLabel()) && hasAggregate(row, above, isSumOf) || labelsOnlyThis(meanLabel()) && hasAggregate(row, above, isMeanOf)
}

// hasOwnText reports whether a row has a word beside its label, as one of data would. An amount such as "6 mg" is none.
func hasOwnText(row Row, above []Row, label int) bool {
	for column, value := range row.Values {
		value = strings.TrimSpace(value)
		isWord := column != label && isText(value) && !strings.ContainsRune("0123456789=$€£", []rune(value)[0])
		if isWord && slices.ContainsFunc(columnOf(above, column), isText) {
			return true
		}
	}
	return false
}

func hasAggregate(row Row, above []Row, matches func(total string, values []string) bool) bool {
	for column, value := range row.Values {
		if isNumber(value) && matches(strings.TrimSpace(value), columnOf(above, column)) {
			return true
		}
	}
	return false
}

// sumOf is NaN, which equals nothing, if a value is no number.
func sumOf(values ...string) (sum float64) {
	for _, value := range values {
		n, err := strconv.ParseFloat(strings.Replace(value, ",", ".", 1), 64)
		if err != nil {
			return math.NaN()
		}
		sum += n
	}
	return sum
}

// isRounded reports whether a text is a number, to as many decimals as it has.
func isRounded(text string, exact float64) bool {
	tolerance := 1e-9 * math.Abs(exact)
	if point := strings.IndexAny(text, ".,"); point >= 0 {
		tolerance += math.Pow10(point+1-len(text)) / 2
	}
	return math.Abs(sumOf(text)-exact) < tolerance
}

func isSumOf(total string, values []string) bool {
	return len(values) > 1 && isRounded(total, sumOf(values...))
}

// isMeanOf is false for a column that has one value throughout, such as a setting.
func isMeanOf(mean string, values []string) bool {
	varies := slices.ContainsFunc(values, func(value string) bool { return value != values[0] })
	return varies && isRounded(mean, sumOf(values...)/float64(len(values)))
}
