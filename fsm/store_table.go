package fsm

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"holdfast/fsm/internal/rowtree"
)

// Table describes a replicated resource: rows ordered by a string key. Snapshots,
// backups and the state hash include every table passed to DefineTable.
//
// Rows are shared with readers and snapshots. Clone a row's slices, maps and
// pointers before changing what they refer to.
type Table[Row any] struct {
	Name    string
	Section uint8            // snapshot section; part of the format, never reused
	Level   uint32           // feature level from which the table may have rows
	Key     func(Row) string // the row's unique key
	Backup  BackupMode
	Local   func(Row) bool // optional: rows that backups leave out

	// Refs adds what a row keeps in the blob store. Content that nothing refers to is collected,
	// so TestEveryTableDeclaresItsRefs fails for a new table without it.
	Refs func(Row, *RefScan)

	// Namespaced means that keys start with "NAMESPACE/", and that a namespace
	// cannot be deleted while it has rows.
	Namespaced bool
}

// BackupMode says what saving and restoring a backup does with a table.
type BackupMode uint8

// The backup modes.
const (
	BackupMerge   BackupMode = iota // restoring adds rows; the cluster's own row wins a key
	BackupReplace                   // restoring replaces the cluster's rows, as it does tasks
	BackupOmit                      // not saved; restoring keeps the cluster's rows
)

// tableDef is a Table without its row type.
type tableDef struct {
	name   string
	level  uint32
	backup BackupMode
	local  func(row any) bool
	refs   func(row any, scan *RefScan) // may be nil
	decode func(record []byte) (*rowtree.Entry, error)
	rowOf  func(*rowtree.Entry) any
	row    any // a pointer to a zero row, for the golden files

	namespaced bool
}

var tableDefs [256]*tableDef // by section

// DefineTable registers a table during package initialization. It panics if the
// section or the name is taken.
func DefineTable[Row any](t Table[Row]) *Table[Row] {
	s := section(t.Section)
	if s.known() || slices.ContainsFunc(tableDefs[:], func(d *tableDef) bool { return d != nil && d.name == t.Name }) {
		panic(fmt.Sprintf("fsm: table %q: its name or its section %d (%s) is taken", t.Name, s, s))
	}
	if s == 0 || t.Level == 0 || t.Name == "" || t.Key == nil {
		panic(fmt.Sprintf("fsm: table %q needs a name, a section, a level and a key", t.Name))
	}
	tableDefs[s] = &tableDef{
		name: t.Name, level: t.Level, backup: t.Backup, namespaced: t.Namespaced, row: new(Row),
		local: func(row any) bool { return t.Backup == BackupOmit || t.Local != nil && t.Local(row.(Row)) },
		rowOf: func(e *rowtree.Entry) any {
			if compact, ok := e.Value.(compacted[Row]); ok {
				return compact.expand(e.Key)
			}
			return e.Value
		},
		decode: func(record []byte) (*rowtree.Entry, error) {
			var row Row
			if err := decodeCanonical(rowMode, record, &row); err != nil {
				return nil, err
			}
			return t.entryOf(row), nil
		},
	}
	if t.Refs != nil {
		tableDefs[s].refs = func(row any, scan *RefScan) { t.Refs(row.(Row), scan) }
	}
	return &t
}

// A row that is a compactor is kept in memory as what compact returns: itself, or a compacted.
type (
	compactor          interface{ compact() any }
	compacted[Row any] interface{ expand(key string) Row }
)

func (t *Table[Row]) entryOf(row Row) *rowtree.Entry {
	e := &rowtree.Entry{Key: t.Key(row), Value: row}
	if c, ok := e.Value.(compactor); ok {
		e.Value = c.compact()
	}
	return e
}

// rowOf returns the zero row for nil.
func (t *Table[Row]) rowOf(e *rowtree.Entry) (row Row) {
	if e == nil {
		return row
	}
	if row, plain := e.Value.(Row); plain {
		return row
	}
	return e.Value.(compacted[Row]).expand(e.Key)
}

// Reader is what tables are read from: a *State, a *Tx or a View.
type Reader interface{ View() View }

// View is an immutable copy of all tables. It is free to take and needs no lock
// or release. Use one for several reads that must agree with each other.
type View struct{ trees []*rowtree.Tree } // by section

// View returns v.
func (v View) View() View { return v }

// View returns the tables as they are now.
func (s *State) View() View {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m.tables
}

func (v View) tree(s uint8) *rowtree.Tree {
	if int(s) >= len(v.trees) {
		return nil
	}
	return v.trees[s]
}

func (v View) with(s uint8, tree *rowtree.Tree) View {
	trees := make([]*rowtree.Tree, max(len(v.trees), int(s)+1))
	copy(trees, v.trees)
	trees[s] = tree
	return View{trees}
}

// rows yields the keys and rows of a section's table.
func (v View) rows(s uint8) iter.Seq2[string, any] {
	return func(yield func(string, any) bool) {
		for e := range v.tree(s).From("") {
			if !yield(e.Key, tableDefs[s].rowOf(e)) {
				return
			}
		}
	}
}

// Get returns the row with a key.
func (t *Table[Row]) Get(r Reader, key string) (Row, bool) {
	e := r.View().tree(t.Section).Get(key)
	return t.rowOf(e), e != nil
}

// Len returns the number of rows.
func (t *Table[Row]) Len(r Reader) int { return r.View().tree(t.Section).Len() }

// List returns the rows whose keys have a prefix, in key order.
func (t *Table[Row]) List(r Reader, prefix string) []Row {
	return slices.AppendSeq([]Row{}, t.Scan(r, prefix, ""))
}

// Scan yields, in key order, the rows whose keys have a prefix and, unless after
// is empty, are greater than after. It does not see changes made after the call,
// so a command may write to the table inside the loop.
func (t *Table[Row]) Scan(r Reader, prefix, after string) iter.Seq[Row] {
	tree, from := r.View().tree(t.Section), prefix
	if after != "" {
		from = max(prefix, after+"\x00")
	}
	return func(yield func(Row) bool) {
		for e := range tree.From(from) {
			if !strings.HasPrefix(e.Key, prefix) || !yield(t.rowOf(e)) {
				return
			}
		}
	}
}

// Diff yields, in key order, the old and the new row of each key that was written or deleted
// between two views. A view that lacks the key gives the zero row. The time depends on the
// number of changes, but across a restored snapshot every row counts as written.
func (t *Table[Row]) Diff(before, after View) iter.Seq2[Row, Row] {
	return func(yield func(Row, Row) bool) {
		for a, b := range rowtree.Diff(before.tree(t.Section), after.tree(t.Section)) {
			if !yield(t.rowOf(a), t.rowOf(b)) {
				return
			}
		}
	}
}

// Changed reports in constant time whether the table may differ between two
// views, also across a restored snapshot. Caches use it.
func (t *Table[Row]) Changed(a, b View) bool { return a.tree(t.Section) != b.tree(t.Section) }

// Put adds a row, or replaces the one with the same key.
func (t *Table[Row]) Put(tx *Tx, row Row) {
	t.store(tx, tx.tables.tree(t.Section).Put(t.entryOf(row)))
}

// Delete removes a row and reports whether it existed.
func (t *Table[Row]) Delete(tx *Tx, key string) bool {
	tree := tx.tables.tree(t.Section)
	found := tree.Get(key) != nil
	if found {
		t.store(tx, tree.Without(key))
	}
	return found
}

func (t *Table[Row]) store(tx *Tx, tree *rowtree.Tree) {
	tx.tables = tx.tables.with(t.Section, tree)
	if n := len(tx.changes); t.Level > BaseFeatureLevel && (n == 0 || tx.changes[n-1].Kind != ChangeTable) {
		tx.changes = append(tx.changes, Change{Kind: ChangeTable})
	}
}

// write adds the tables with sections in [from, to) to a snapshot.
func (v View) write(f *frameWriter, from, to section, portable bool) {
	for s := from; s < to; s++ {
		for _, row := range v.rows(uint8(s)) {
			if f.err != nil {
				return
			}
			if !portable || !tableDefs[s].local(row) {
				f.value(s, row)
			}
		}
	}
}

// rowReader gathers the rows of a snapshot, by section.
type rowReader [len(tableDefs)][]*rowtree.Entry

func (r *rowReader) restore(s section, record []byte, level uint32) error {
	def := tableDefs[s]
	if def.level > level {
		return fmt.Errorf("the table needs feature level %d, but the snapshot is at level %d", def.level, level)
	}
	e, err := def.decode(record)
	if err != nil {
		return err
	}
	if n := len(r[s]); n > 0 && r[s][n-1].Key >= e.Key {
		return fmt.Errorf("row %q is out of order", e.Key)
	}
	r[s] = append(r[s], e)
	return nil
}

func (r *rowReader) view() (v View) {
	for s, entries := range r {
		if len(entries) > 0 {
			v = v.with(uint8(s), rowtree.Build(entries))
		}
	}
	return v
}

// mergeTables adds the cluster's own rows to those that m read from a backup.
func (m *machine) mergeTables(own View) {
	backup := m.tables
	for s, tree := range own.trees {
		merged := backup.tree(uint8(s))
		for e := range tree.From("") {
			if def := tableDefs[s]; def.backup == BackupMerge || def.local(def.rowOf(e)) {
				merged = merged.Put(e)
			}
		}
		m.tables = m.tables.with(uint8(s), merged)
	}
	m.onRestore(own, backup)
}
