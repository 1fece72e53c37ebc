package fsm

import (
	"fmt"
	"slices"
)

// An element's rank is its place in the order in which its step's tasks start. Without an Order,
// that is its position. StepProgress.Next counts ranks.

// SetOrder is for proposers. It takes each of the step's positions once.
func (s *StepPlan) SetOrder(positions []int32) { s.Order = packNumbers(positions) }

// startOrder is an unpacked Order. A nil startOrder is the order of the positions.
type startOrder struct {
	Step      int     `cbor:"1,keyasint,omitempty"`
	Positions []int32 `cbor:"2,keyasint"` // by rank
	Ranks     []int32 `cbor:"3,keyasint"` // by position
}

func (p *JobPlan) startOrders() (orders []startOrder, _ error) {
	for i := range p.Steps {
		step := &p.Steps[i]
		if len(step.Order) == 0 {
			continue
		}
		positions, ok := unpackNumbers(step.Order, step.Size(), step.Size()-1)
		ranks := slices.Repeat([]int32{-1}, step.Size())
		for rank, position := range positions {
			ranks[position] = int32(rank)
		}
		if !ok || slices.Contains(ranks, -1) {
			return nil, fmt.Errorf("step %q: its order is damaged", step.Name)
		}
		orders = append(orders, startOrder{i, positions, ranks})
	}
	return orders, nil
}

func (j *Job) orderOf(step int) *startOrder {
	for i := range j.Orders {
		if j.Orders[i].Step == step {
			return &j.Orders[i]
		}
	}
	return nil
}

func (o *startOrder) position(rank int) int {
	if o == nil {
		return rank
	}
	return int(o.Positions[rank])
}

// rank also takes a position beyond the step, which a Join of another job could name.
func (o *startOrder) rank(position int) int {
	if o == nil || position >= len(o.Ranks) {
		return position
	}
	return int(o.Ranks[position])
}
