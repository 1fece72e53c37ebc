package textfile

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"path"
	"slices"
	"strings"

	"holdfast/internal/lazyregexp"
)

// This file reads a table from one JSON array, or from JSON Lines.

// maxKeys is the most columns that objects may have together. Every row takes memory for each.
const maxKeys = 256

// jsonStart matches an array or an object, even a broken one, but not a header such as "[Na],[K]".
var jsonStart = lazyregexp.New(`^\s*(\{\s*["}]|\[\s*([\[\]{"]|(-?\d[-+.\deE]*|true|false|null)\s*[,\]]))`)

// isJSON reports whether a file that begins with a text is read as JSON.
func (o TableOptions) isJSON(name string, start []byte) bool {
	hasExtension := slices.Contains([]string{".json", ".jsonl", ".ndjson"}, strings.ToLower(path.Ext(name)))
	return o.HeaderLine == 0 && (hasExtension || jsonStart().Match(start))
}

// isOneArray reports whether a text is a JSON array and nothing else.
func isOneArray(text []byte) bool {
	return jsontext.Value(text).Kind() == '[' && jsontext.Value(text).IsValid(jsontext.AllowDuplicateNames(true))
}

// CheckLines refuses a text whose lines are not its items.
func CheckLines(name string, text []byte) error {
	if isOneArray(text) {
		return inFile(name, errorAt(0, "", "it is a JSON array, whose lines are not its items: read it with --each-row (each_row)"))
	}
	return nil
}

// eachJSONItem visits the elements of an array, or else consecutive values. end is the offset after an item.
func eachJSONItem(text io.Reader, inArray bool, visit func(item jsontext.Value, end int64) error) error {
	in := jsontext.NewDecoder(text)
	if inArray {
		if _, err := in.ReadToken(); err != nil {
			return err
		}
	}
	for !inArray || in.PeekKind() != ']' {
		item, err := in.ReadValue()
		if err == io.EOF {
			break
		}
		if err == nil {
			err = visit(item, in.InputOffset())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eachMember visits the members of a valid object, or the elements of an array with the key "".
func eachMember(parent jsontext.Value, visit func(key string, value jsontext.Value) error) error {
	in := jsontext.NewDecoder(bytes.NewBuffer(parent))
	_, err := in.ReadToken()
	for err == nil && in.PeekKind() != '}' && in.PeekKind() != ']' {
		var key string
		if parent.Kind() == '{' {
			token, err := in.ReadToken()
			if err != nil {
				return err
			}
			key = token.String()
		}
		var value jsontext.Value
		value, err = in.ReadValue()
		if err == nil {
			err = visit(key, value)
		}
	}
	return err
}

// jsonTable reads a text twice: for its size and its columns, and then for its rows.
type jsonTable struct {
	TableOptions
	text    []byte
	inArray bool

	kind     jsontext.Kind // of every item: '{', '[', or 0 for single values
	rows     int
	keys     []string
	columnOf map[string]int
}

func (o TableOptions) parseJSON(text []byte) (*Table, error) {
	t := &jsonTable{TableOptions: o, text: text, columnOf: map[string]int{}}
	t.inArray = jsontext.Value(text).Kind() == '[' && !t.hasArraysAsRows()
	if err := t.each(t.survey); err != nil {
		return nil, err
	}
	table := &Table{Columns: o.Columns, Keyed: t.kind == '{'}
	if table.Keyed {
		table.Columns = t.keys
	}
	if err := o.reserve(t.rows, t.rows*len(table.Columns)); err != nil {
		return nil, err
	}
	err := t.each(func(item jsontext.Value, line int) error {
		row, err := t.row(item, line)
		table.Rows = append(table.Rows, row)
		return err
	})
	if err == nil && t.rows == 0 && !o.MayBeEmpty {
		err = errorAt(0, "", "it has no items, so there is nothing to run")
	}
	return table, err
}

// hasArraysAsRows reports whether a text that starts with an array is JSON Lines, of which that is the first.
func (t *jsonTable) hasArraysAsRows() bool {
	in := jsontext.NewDecoder(bytes.NewBuffer(t.text))
	first, err := in.ReadValue()
	if err != nil {
		return false
	}
	startsWithValue := !strings.ContainsRune("[{]", rune(first[1:].Kind()))
	_, err = in.ReadToken()
	return err != io.EOF || len(t.Columns) > 1 && startsWithValue
}

// each visits the items with the lines in which they start.
func (t *jsonTable) each(visit func(item jsontext.Value, line int) error) error {
	line, counted := 1, 0
	err := eachJSONItem(bytes.NewBuffer(t.text), t.inArray, func(item jsontext.Value, end int64) error {
		start := int(end) - len(item)
		line += countLines(t.text[counted:start])
		counted = start
		return visit(item, line)
	})
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		before := bytes.TrimRight(t.text[:min(int(syntax.ByteOffset)+1, len(t.text))], "\n")
		return errorAt(1+countLines(before), "", "invalid JSON: %w; if this is a table with a header, give %s", syntax.Err, headerLineFlag)
	}
	return err
}

// survey counts an item, and adds its keys.
func (t *jsonTable) survey(item jsontext.Value, line int) error {
	kind := item.Kind()
	if !isNested(item) {
		kind = 0
	}
	t.rows++
	switch {
	case t.rows > 1 && kind != t.kind:
		return errorAt(line, "", "item %d differs from the first: all must be objects, all arrays, or all single values", t.rows)
	case kind == '[' && len(t.Columns) == 0:
		return errorAt(line, "", "item %d is an array: name its values with %s, or put all items into one array", t.rows, columnsFlag)
	case kind == '{' && len(t.Columns) > 0:
		return errorAt(line, "", "the keys of objects are their columns: omit %s", columnsFlag)
	}
	t.kind = kind
	if kind != '{' {
		return nil
	}
	if t.rows == 1 && len(item) == len(bytes.TrimSpace(t.text)) && t.wrapsList(item) {
		return errorAt(line, "", "it is one object, which seems to contain the list: extract that, as with jq .KEY, or put [ ] around the object for a single task")
	}
	return eachMember(item, func(key string, _ jsontext.Value) error {
		if _, known := t.columnOf[key]; known {
			return nil
		}
		if len(t.keys) == maxKeys {
			return errorAt(line, "", "the objects have more than %d keys: remove those that the tasks do not need", maxKeys)
		}
		t.columnOf[key] = len(t.keys)
		t.keys = append(t.keys, key)
		return nil
	})
}

func isNested(value jsontext.Value) bool { return value.Kind() == '{' || value.Kind() == '[' }

// wrapsList recognizes {"samples": ["a", "b"]} and {"count": 2, "items": [{...}, {...}]}.
func (t *jsonTable) wrapsList(object jsontext.Value) bool {
	var keys []string
	nested, hasObjects := 0, false
	_ = eachMember(object, func(key string, value jsontext.Value) error { // it is valid
		if len(keys) <= maxKeys {
			keys = append(keys, key)
		}
		if isNested(value) {
			nested++
		}
		hasObjects = hasObjects || value.Kind() == '[' && value[1:].Kind() == '{'
		return nil
	})
	return (hasObjects || nested > 0 && nested == len(keys)) && !t.usesAny(keys)
}

func (t *jsonTable) row(item jsontext.Value, line int) (row Row, err error) {
	row = Row{Line: line, Text: jsonText(item)}
	switch {
	case t.kind == '{' && len(t.keys) > 0:
		row.Values = make([]string, len(t.keys))
		err = eachMember(item, func(key string, value jsontext.Value) error {
			row.Values[t.columnOf[key]] = jsonText(value)
			return nil
		})
	case t.kind == '[':
		err = eachMember(item, func(_ string, value jsontext.Value) error {
			if len(row.Values) == len(t.Columns) {
				return errorAt(line, "", "it has more values than the %d that %s names", len(t.Columns), columnsFlag)
			}
			row.Values = append(row.Values, jsonText(value))
			return nil
		})
	case !isFilled(row.Text):
		return row, errorAt(line, "", "an item is empty or null: remove it")
	case len(t.Columns) > 0:
		row.Values = []string{row.Text}
	}
	hasNUL := func(value string) bool { return strings.ContainsRune(value, 0) }
	switch {
	case err != nil:
		return row, err
	case len(row.Values) < len(t.Columns):
		return row, errorAt(line, "", "it has %d value(s), but %s names %d", len(row.Values), columnsFlag, len(t.Columns))
	case hasNUL(row.Text) || slices.ContainsFunc(row.Values, hasNUL):
		return row, errorAt(line, "", `a value has \u0000, which no variable can hold`)
	}
	return row, nil
}

// jsonText returns what a task gets for a valid value. A number keeps all its digits.
func jsonText(value jsontext.Value) string {
	switch value.Kind() {
	case 'n':
		return ""
	case '"':
		text, _ := jsontext.AppendUnquote(nil, value)
		return string(text)
	}
	compact := value.Clone()
	_ = compact.Compact()
	return string(compact)
}

// checkJSON is checkTable for JSON.
func (o TableOptions) checkJSON(text io.Reader, start []byte, l Limits) error {
	t := &jsonTable{TableOptions: o, text: start}
	inArray := jsontext.Value(start).Kind() == '[' && !t.hasArraysAsRows()
	m := &meter{from: text, limit: l.Bytes}
	err := eachJSONItem(m, inArray, func(jsontext.Value, int64) error {
		m.sinceRow = 0
		t.rows++
		if l.Rows > 0 && t.rows > l.Rows {
			return tooManyRows("items", l.Rows)
		}
		return nil
	})
	if _, isSyntax := errors.AsType[*jsontext.SyntacticError](err); err != nil && !isSyntax {
		return err
	}
	rest, err := io.Copy(io.Discard, io.LimitReader(text, int64(l.Bytes)+1)) // Parse needs all of it
	if err == nil && m.total+int(rest) > l.Bytes {
		return tooLong("", l.Bytes)
	}
	return err
}
