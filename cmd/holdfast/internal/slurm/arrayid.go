package slurm

import "slices"

// UnnamedArrays returns the unfinished arrays whose IDs are missing from a list that tells jobs only by %A.
// In Slurm the last element keeps its array's ID, and scripts wait until that has gone. Without strict, every
// element has its own, which scripts pass to scancel, and a further row would be counted as a job.
//
// own is the caller's array, which does not wait for itself.
func UnnamedArrays(options Options, rows []Row, own string) (missing []string) {
	columns, _ := chooseColumns(options, queueFormat, queueFields()) // WriteQueue reports it
	shows := func(letter byte) bool {
		return slices.ContainsFunc(columns, func(c column[Row]) bool { return c.letter == letter })
	}
	if !shows('A') || shows('i') || shows('F') {
		return nil
	}
	named := map[string]bool{own: true}
	for i := range rows {
		named[rows[i].rawID()] = true
	}
	for _, row := range rows {
		id := itoa(row.Number())
		unfinished := row.end().IsZero() || row.State == Completing
		if unfinished && !named[id] && !row.Strict() {
			missing = append(missing, id)
			named[id] = true
		}
	}
	return missing
}
