// Package rowtree has the immutable search tree that holds the rows of a table.
package rowtree

import (
	"iter"
	"strings"
)

// Tree holds a table's rows in key order. It is an immutable AVL tree: a change copies the
// nodes on one path, and shares the rest. That lets Diff skip what two versions have in common,
// which the libraries for such trees cannot do. A nil tree is empty.
type Tree struct {
	*Entry
	left, right *Tree
	size        uint32
	height      uint8
}

// Entry is one version of a row. Its table decides the type of Value.
type Entry struct {
	Key   string
	Value any
}

// Len returns the number of rows.
func (t *Tree) Len() int {
	if t == nil {
		return 0
	}
	return int(t.size)
}

func (t *Tree) levels() int {
	if t == nil {
		return 0
	}
	return int(t.height)
}

func newTree(left *Tree, e *Entry, right *Tree) *Tree {
	return &Tree{e, left, right, uint32(left.Len() + 1 + right.Len()), uint8(1 + max(left.levels(), right.levels()))}
}

// Build takes entries in key order.
func Build(entries []*Entry) *Tree {
	if len(entries) == 0 {
		return nil
	}
	middle := len(entries) / 2
	return newTree(Build(entries[:middle]), entries[middle], Build(entries[middle+1:]))
}

// balanced is newTree for subtrees whose heights differ by up to two.
func balanced(l *Tree, e *Entry, r *Tree) *Tree {
	switch lean := r.levels() - l.levels(); {
	case lean < -1 && l.left.levels() >= l.right.levels():
		return newTree(l.left, l.Entry, newTree(l.right, e, r))
	case lean < -1:
		return newTree(newTree(l.left, l.Entry, l.right.left), l.right.Entry, newTree(l.right.right, e, r))
	case lean > 1 && r.right.levels() >= r.left.levels():
		return newTree(newTree(l, e, r.left), r.Entry, r.right)
	case lean > 1:
		return newTree(newTree(l, e, r.left.left), r.left.Entry, newTree(r.left.right, r.Entry, r.right))
	}
	return newTree(l, e, r)
}

// Get returns nil if no row has the key.
func (t *Tree) Get(key string) *Entry {
	for t != nil {
		switch strings.Compare(key, t.Key) {
		case -1:
			t = t.left
		case 1:
			t = t.right
		default:
			return t.Entry
		}
	}
	return nil
}

// Put returns a tree with e, in place of any entry with its key.
func (t *Tree) Put(e *Entry) *Tree {
	if t == nil {
		return newTree(nil, e, nil)
	}
	switch strings.Compare(e.Key, t.Key) {
	case -1:
		return balanced(t.left.Put(e), t.Entry, t.right)
	case 1:
		return balanced(t.left, t.Entry, t.right.Put(e))
	}
	return newTree(t.left, e, t.right)
}

// Without removes a key that the tree has.
func (t *Tree) Without(key string) *Tree {
	switch {
	case key < t.Key:
		return balanced(t.left.Without(key), t.Entry, t.right)
	case key > t.Key:
		return balanced(t.left, t.Entry, t.right.Without(key))
	case t.right == nil:
		return t.left
	}
	next := t.right.First()
	return balanced(t.left, next, t.right.Without(next.Key))
}

// First returns nil for an empty tree, as Last does.
func (t *Tree) First() (e *Entry) {
	for ; t != nil; t = t.left {
		e = t.Entry
	}
	return e
}

// Last returns the entry with the greatest key.
func (t *Tree) Last() (e *Entry) {
	for ; t != nil; t = t.right {
		e = t.Entry
	}
	return e
}

// From yields the entries whose keys are at least key, in order.
func (t *Tree) From(key string) iter.Seq[*Entry] {
	return func(yield func(*Entry) bool) { t.walk(key, yield) }
}

// HasPrefix reports whether any key has the prefix.
func (t *Tree) HasPrefix(prefix string) bool {
	for e := range t.From(prefix) {
		return strings.HasPrefix(e.Key, prefix)
	}
	return false
}

func (t *Tree) walk(from string, yield func(*Entry) bool) (more bool) {
	if t == nil {
		return true
	}
	if t.Key < from {
		return t.right.walk(from, yield)
	}
	return t.left.walk(from, yield) && yield(t.Entry) && t.right.walk("", yield)
}

// unvisited is what is left of a tree, as a stack with the lowest keys on top.
type unvisited []piece

// piece is a whole subtree, or one entry.
type piece struct {
	tree  *Tree
	entry *Entry
}

func (u *unvisited) push(t *Tree) {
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
	*u = append(*u, piece{entry: t.Entry})
	u.push(t.left)
}

// Diff yields, in key order, both trees' entries for each key whose entry they do not share.
// One of them is nil if that tree lacks the key.
func Diff(before, after *Tree) iter.Seq2[*Entry, *Entry] {
	return func(yield func(*Entry, *Entry) bool) {
		var olds, news unvisited
		olds.push(before)
		news.push(after)
		for more := true; more && len(olds)+len(news) > 0; {
			switch a, b := olds.top(), news.top(); {
			case a == b:
				olds.pop()
				news.pop()
			case a.tree.Len() > b.tree.Len():
				olds.split()
			case b.tree != nil:
				news.split()
			case b.entry == nil || a.entry != nil && a.entry.Key < b.entry.Key:
				more = yield(olds.pop().entry, nil)
			case a.entry == nil || a.entry.Key > b.entry.Key:
				more = yield(nil, news.pop().entry)
			default:
				more = yield(olds.pop().entry, news.pop().entry)
			}
		}
	}
}
