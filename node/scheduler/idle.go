package scheduler

import (
	"slices"

	"holdfast/fsm"
)

// FitsWhenIdle reports whether some worker could start a task of this shape if it ran nothing else.
func FitsWhenIdle(view fsm.PlanView, shape *fsm.Shape) bool {
	cpu, memory := shape.Charged()
	return slices.ContainsFunc(view.Workers, func(v fsm.WorkerView) bool {
		w := worker{WorkerView: v}
		totalCPU, totalMemory := w.TotalFor(shape)
		large := totalCPU >= cpu && totalMemory >= memory && w.Disk.Holds(shape, 0)
		return large && w.misfit(shape) == ""
	})
}
