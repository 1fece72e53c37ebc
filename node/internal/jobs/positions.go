package jobs

import (
	"fmt"
	"slices"

	"holdfast/fsm"
)

// maxPositions is the longest list that a command can hold.
const maxPositions = 10_000

// Positions returns, in ascending order, where a step's array has some indexes. They
// are given as for ParseArray.
func Positions(step *fsm.StepPlan, indexes string) ([]int, error) {
	ranges, err := ParseArray(indexes)
	if err != nil {
		return nil, err
	}
	wanted := fsm.StepPlan{Array: ranges}
	if wanted.Size() > maxPositions {
		return nil, fmt.Errorf("selects %d tasks (max %d)", wanted.Size(), maxPositions)
	}
	var positions []int
	for i := range wanted.Size() {
		position, ok := positionOf(step.Array, wanted.Index(i))
		if !ok {
			return nil, fmt.Errorf("step %q has no index %d", step.Name, wanted.Index(i))
		}
		positions = append(positions, position)
	}
	slices.Sort(positions)
	return positions, nil
}

func positionOf(array []fsm.IndexRange, index int64) (position int, ok bool) {
	for _, r := range array {
		offset := index - r.First
		if offset >= 0 && offset%r.Stride == 0 && offset/r.Stride < int64(r.Count) {
			return position + int(offset/r.Stride), true
		}
		position += r.Count
	}
	return 0, false
}
