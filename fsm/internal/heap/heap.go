// Package heap has a min-heap whose items know their position.
package heap

// Item is what an indexed heap orders. Its order must be total, so that
// what a heap yields does not depend on how it came about.
type Item[T any] interface {
	Less(T) bool
	SetPos(int) // 1-based position in the heap, 0 = not in it
}

// Min is a binary min-heap whose items know their position. container/heap
// would do the same through an interface value per call, which allocates for
// the timers' entries.
type Min[T Item[T]] struct{ Items []T }

// Len returns the number of items.
func (h *Min[T]) Len() int { return len(h.Items) }

// Push adds an item.
func (h *Min[T]) Push(x T) {
	h.Items = append(h.Items, x)
	h.up(len(h.Items) - 1)
}

// Remove takes out the item at a 1-based position.
func (h *Min[T]) Remove(pos int) {
	i, last := pos-1, len(h.Items)-1
	h.Items[i].SetPos(0)
	var zero T
	moved := h.Items[last]
	h.Items[last] = zero
	h.Items = h.Items[:last]
	if i != last {
		h.Items[i] = moved
		h.Fix(i + 1)
	}
}

// Fix restores the order after the item at a 1-based position changed.
func (h *Min[T]) Fix(pos int) {
	if i := h.up(pos - 1); i == pos-1 {
		h.down(i)
	}
}

func (h *Min[T]) up(i int) int {
	x := h.Items[i]
	for i > 0 {
		parent := (i - 1) / 2
		if !x.Less(h.Items[parent]) {
			break
		}
		h.Items[i] = h.Items[parent]
		h.Items[i].SetPos(i + 1)
		i = parent
	}
	h.Items[i] = x
	x.SetPos(i + 1)
	return i
}

func (h *Min[T]) down(i int) {
	x := h.Items[i]
	for {
		child := 2*i + 1
		if child >= len(h.Items) {
			break
		}
		if right := child + 1; right < len(h.Items) && h.Items[right].Less(h.Items[child]) {
			child = right
		}
		if !h.Items[child].Less(x) {
			break
		}
		h.Items[i] = h.Items[child]
		h.Items[i].SetPos(i + 1)
		i = child
	}
	h.Items[i] = x
	x.SetPos(i + 1)
}

// Ascend calls f with the least items in order until f returns false, without
// changing the heap: k items cost O(k log k), whatever the heap's size.
func (h *Min[T]) Ascend(f func(T) bool) {
	if len(h.Items) == 0 {
		return
	}
	// open is a small heap of positions whose parents were all yielded.
	open := make([]int, 1, 16)
	less := func(a, b int) bool { return h.Items[open[a]].Less(h.Items[open[b]]) }
	for len(open) > 0 {
		i := open[0]
		if !f(h.Items[i]) {
			return
		}
		last := len(open) - 1
		open[0] = open[last]
		open = open[:last]
		for at := 0; ; {
			child := 2*at + 1
			if child >= len(open) {
				break
			}
			if child+1 < len(open) && less(child+1, child) {
				child++
			}
			if !less(child, at) {
				break
			}
			open[at], open[child] = open[child], open[at]
			at = child
		}
		for next := 2*i + 1; next <= 2*i+2 && next < len(h.Items); next++ {
			open = append(open, next)
			for at := len(open) - 1; at > 0 && less(at, (at-1)/2); at = (at - 1) / 2 {
				open[at], open[(at-1)/2] = open[(at-1)/2], open[at]
			}
		}
	}
}
