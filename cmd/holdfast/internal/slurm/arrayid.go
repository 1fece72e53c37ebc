package slurm

import (
	"slices"
	"strings"

	"holdfast/client"
)

// NameArrays is for a list that tells jobs only by %A. In Slurm the last element keeps its array's ID, and
// scripts wait until that has gone. Here every element has its own, so an array whose elements have all started gets
// a further row. Where that row would be taken for an element, the array's ID is returned as missing instead.
//
// own is the caller's array, whose elements count each other.
func NameArrays(options Options, filter Filter, rows []Row, own string) (named []Row, missing []string) {
	const ofWholeArray = "AjPuUGaqkoZ"
	columns, _ := chooseColumns(options, queueFormat, queueFields()) // WriteQueue reports it
	shows := func(letter byte) bool {
		return slices.ContainsFunc(columns, func(c column[Row]) bool { return c.letter == letter })
	}
	if !shows('A') || shows('i') || shows('F') {
		return rows, nil
	}
	describesElements := slices.ContainsFunc(columns, func(c column[Row]) bool {
		return c.header != "" && strings.IndexByte(ofWholeArray, c.letter) < 0
	})
	// scancel takes the array's ID for all elements, so it must not appear in a list of only some.
	listsAll := slices.Contains(filter.States, Pending) && slices.Contains(filter.States, Running) && len(filter.Nodes) == 0
	addsRows := listsAll && !describesElements && !options.Has("array")
	shown := map[string]bool{own: true}
	for i := range rows {
		shown[rows[i].rawID()] = true
	}
	for _, row := range rows {
		id := itoa(row.Number())
		switch {
		case shown[id] || !row.end().IsZero() && row.State != Completing:
			continue
		case addsRows:
			row.Task = new(client.TaskRecord)
			rows = append(rows, row)
		default:
			missing = append(missing, id)
		}
		shown[id] = true
	}
	return rows, missing
}
