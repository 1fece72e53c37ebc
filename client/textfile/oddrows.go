package textfile

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"holdfast/client/lazyregexp"
)

var (
	totalLabel = lazyregexp.New(`(?i)^\W*((grand|sub|column)[ -]?)?(totals?|totale|totaal|sums?|summe|somme|suma|gesamt(summe|ergebnis)?|mean|average|overall|итого|合计|合計|σ)($|[ :(*])`)
	bracketed  = lazyregexp.New(`^(\[.*\]|\(.*\))$`)
)

// noteOddRows points out a row of units or of totals, or one that is commented out. Only the user knows that it is no data.
func (t *Table) noteOddRows() {
	if len(t.Rows) < 2 {
		return
	}
	first, last := t.Rows[0], t.Rows[len(t.Rows)-1]
	if looksLikeUnits(first, t.Rows[1:min(len(t.Rows), sampleRows)]) {
		t.Notes = append(t.Notes, fmt.Sprintf("line %d looks like units, and counts as a row: remove it unless it is data", first.Line))
	}
	hasHash := func(row Row) bool { return strings.HasPrefix(row.Text, "#") }
	lacksHash := func(row Row) bool { return !hasHash(row) }
	if i := slices.IndexFunc(t.Rows, hasHash); i >= 0 && slices.ContainsFunc(t.Rows, lacksHash) {
		t.Notes = append(t.Notes, fmt.Sprintf("line %d looks like a comment, and counts as a row: remove it unless it is data", t.Rows[i].Line))
	}
	if looksLikeTotals(last, t.Rows[:len(t.Rows)-1]) {
		t.Notes = append(t.Notes, fmt.Sprintf("line %d looks like a total, and counts as a row: remove it unless it is data", last.Line))
	}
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

// looksLikeUnits reports whether a row without numbers has text above numbers, or brackets above none.
func looksLikeUnits(row Row, below []Row) bool {
	if slices.ContainsFunc(row.Values, isNumber) {
		return false
	}
	unlabelled := isMissing(row.Values[0]) // a row with a name may just lack its numbers
	for column, value := range row.Values {
		values := columnOf(below, column)
		if len(values) == 0 || !isFilled(value) || isMissing(value) && !unlabelled {
			continue
		}
		aboveNumbers := !slices.ContainsFunc(values, func(v string) bool { return !isNumber(v) })
		aloneInBrackets := bracketed().MatchString(strings.TrimSpace(value)) && !slices.ContainsFunc(values, bracketed().MatchString)
		if aboveNumbers || aloneInBrackets {
			return true
		}
	}
	return false
}

// looksLikeTotals reports whether a row is labelled as a total, or has a sum and lacks a value
// that all others have. A sum alone is often chance, as in 1, 2, 3.
func looksLikeTotals(row Row, above []Row) bool {
	var hasSum, hasGap bool
	for column, value := range row.Values {
		values := columnOf(above, column)
		if totalLabel().MatchString(value) && !slices.ContainsFunc(values, totalLabel().MatchString) {
			return true
		}
		hasSum = hasSum || isSumOf(value, values)
		hasGap = hasGap || isMissing(value) && len(values) == len(above)
	}
	return hasSum && hasGap
}

func isSumOf(total string, values []string) bool {
	parse := func(value string) float64 {
		n, err := strconv.ParseFloat(strings.Replace(strings.TrimSpace(value), ",", ".", 1), 64)
		if err != nil {
			return math.NaN() // which equals no sum
		}
		return n
	}
	var sum float64
	for _, value := range values {
		sum += parse(value)
	}
	const rounding = 1e-6
	return len(values) > 1 && math.Abs(parse(total)-sum) < rounding*math.Abs(sum)
}
