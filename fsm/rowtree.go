package fsm

import (
	"iter"
	"strings"
)

// rowTree holds a table's rows in key order. It is an immutable AVL tree: a change copies the
// nodes on one path, and shares the rest. That lets diffRows skip what two versions have in common,
// which the libraries for such trees cannot do. A nil tree is empty.
type rowTree struct {
	*rowEntry
	left, right *rowTree
	size        uint32
	height      uint8
}

// rowEntry is one version of a row. See compactor for the type of stored.
type rowEntry struct {
	key    string
	stored any
}

func (t *rowTree) len() int {
	if t == nil {
		return 0
	}
	return int(t.size)
}

func (t *rowTree) levels() int {
	if t == nil {
		return 0
	}
	return int(t.height)
}

func newRowTree(left *rowTree, e *rowEntry, right *rowTree) *rowTree {
	return &rowTree{e, left, right, uint32(left.len() + 1 + right.len()), uint8(1 + max(left.levels(), right.levels()))}
}

// buildRowTree takes entries in key order.
func buildRowTree(entries []*rowEntry) *rowTree {
	if len(entries) == 0 {
		return nil
	}
	middle := len(entries) / 2
	return newRowTree(buildRowTree(entries[:middle]), entries[middle], buildRowTree(entries[middle+1:]))
}

// balanced is newRowTree for subtrees whose heights differ by up to two.
func balanced(l *rowTree, e *rowEntry, r *rowTree) *rowTree {
	switch lean := r.levels() - l.levels(); {
	case lean < -1 && l.left.levels() >= l.right.levels():
		return newRowTree(l.left, l.rowEntry, newRowTree(l.right, e, r))
	case lean < -1:
		return newRowTree(newRowTree(l.left, l.rowEntry, l.right.left), l.right.rowEntry, newRowTree(l.right.right, e, r))
	case lean > 1 && r.right.levels() >= r.left.levels():
		return newRowTree(newRowTree(l, e, r.left), r.rowEntry, r.right)
	case lean > 1:
		return newRowTree(newRowTree(l, e, r.left.left), r.left.rowEntry, newRowTree(r.left.right, r.rowEntry, r.right))
	}
	return newRowTree(l, e, r)
}

// get returns nil if no row has the key.
func (t *rowTree) get(key string) *rowEntry {
	for t != nil {
		switch strings.Compare(key, t.key) {
		case -1:
			t = t.left
		case 1:
			t = t.right
		default:
			return t.rowEntry
		}
	}
	return nil
}

func (t *rowTree) put(e *rowEntry) *rowTree {
	if t == nil {
		return newRowTree(nil, e, nil)
	}
	switch strings.Compare(e.key, t.key) {
	case -1:
		return balanced(t.left.put(e), t.rowEntry, t.right)
	case 1:
		return balanced(t.left, t.rowEntry, t.right.put(e))
	}
	return newRowTree(t.left, e, t.right)
}

// without removes a key that the tree has.
func (t *rowTree) without(key string) *rowTree {
	switch {
	case key < t.key:
		return balanced(t.left.without(key), t.rowEntry, t.right)
	case key > t.key:
		return balanced(t.left, t.rowEntry, t.right.without(key))
	case t.right == nil:
		return t.left
	}
	next := t.right.first()
	return balanced(t.left, next, t.right.without(next.key))
}

// first returns nil for an empty tree, as last does.
func (t *rowTree) first() (e *rowEntry) {
	for ; t != nil; t = t.left {
		e = t.rowEntry
	}
	return e
}

func (t *rowTree) last() (e *rowEntry) {
	for ; t != nil; t = t.right {
		e = t.rowEntry
	}
	return e
}

// from yields the entries whose keys are at least key, in order.
func (t *rowTree) from(key string) iter.Seq[*rowEntry] {
	return func(yield func(*rowEntry) bool) { t.walk(key, yield) }
}

func (t *rowTree) hasPrefix(prefix string) bool {
	for e := range t.from(prefix) {
		return strings.HasPrefix(e.key, prefix)
	}
	return false
}

func (t *rowTree) walk(from string, yield func(*rowEntry) bool) (more bool) {
	if t == nil {
		return true
	}
	if t.key < from {
		return t.right.walk(from, yield)
	}
	return t.left.walk(from, yield) && yield(t.rowEntry) && t.right.walk("", yield)
}

// unvisited is what is left of a tree, as a stack with the lowest keys on top.
type unvisited []piece

// piece is a whole subtree, or one entry.
type piece struct {
	tree  *rowTree
	entry *rowEntry
}

func (u *unvisited) push(t *rowTree) {
	if t != nil {
		*u = append(*u, piece{tree: t})
	}
}

// top is the zero piece at the end.
func (u *unvisited) top() piece {
	if len(*u) == 0 {
		return piece{}
	}
	return (*u)[len(*u)-1]
}

func (u *unvisited) pop() piece {
	top := u.top()
	*u = (*u)[:len(*u)-1]
	return top
}

// split replaces the subtree on top by its parts.
func (u *unvisited) split() {
	t := u.pop().tree
	u.push(t.right)
	*u = append(*u, piece{entry: t.rowEntry})
	u.push(t.left)
}

// diffRows yields, in key order, both trees' entries for each key whose entry they do not share.
// One of them is nil if that tree lacks the key.
func diffRows(before, after *rowTree) iter.Seq2[*rowEntry, *rowEntry] {
	return func(yield func(*rowEntry, *rowEntry) bool) {
		var olds, news unvisited
		olds.push(before)
		news.push(after)
		for more := true; more && len(olds)+len(news) > 0; {
			switch a, b := olds.top(), news.top(); {
			case a == b:
				olds.pop()
				news.pop()
			case a.tree.len() > b.tree.len():
				olds.split()
			case b.tree != nil:
				news.split()
			case b.entry == nil || a.entry != nil && a.entry.key < b.entry.key:
				more = yield(olds.pop().entry, nil)
			case a.entry == nil || a.entry.key > b.entry.key:
				more = yield(nil, news.pop().entry)
			default:
				more = yield(olds.pop().entry, news.pop().entry)
			}
		}
	}
}
