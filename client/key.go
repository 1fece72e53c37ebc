package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"holdfast/internal/lazyregexp"
)

// Key names the columns that identify a step's items. For items without values it has one
// name of your choice, whose value is the line. In JSON and YAML, one name needs no list.
type Key []string

// UnmarshalJSON accepts a string or a list of strings.
func (k *Key) UnmarshalJSON(data []byte) error {
	if strings.HasPrefix(string(data), `"`) {
		data = slices.Concat([]byte("["), data, []byte("]"))
	}
	if json.Unmarshal(data, (*[]string)(k)) != nil {
		return errors.New("want a column's name, or a list of them")
	}
	return nil
}

const maxValueNameBytes = 64

var notInValueName = lazyregexp.New(`[^A-Z0-9]+`)

// ValueName returns the name that a column has in Item.Values. It is "" for a column without ASCII letters and digits.
func ValueName(column string) string {
	name := strings.Trim(strings.Join(notInValueName().Split(strings.ToUpper(column), -1), "_"), "_")
	return name[:min(len(name), maxValueNameBytes)]
}

// Reader returns a function that gives the values of an item's key, without the white space around them.
func (k Key) Reader() func(Item) ([]string, error) {
	names := make([]string, len(k))
	for i, column := range k {
		names[i] = ValueName(column)
	}
	return func(item Item) ([]string, error) {
		values := make([]string, len(names))
		for i, name := range names {
			value, ok := item.Values[name]
			switch {
			case len(item.Values) == 0 && len(names) == 1:
				value = item.Line
			case len(item.Values) == 0:
				return nil, errors.New("it has no columns, so its key has a single name, such as line")
			case !ok:
				return nil, fmt.Errorf("it has no column %.70q: use %.500s", k[i], strings.ToLower(strings.Join(slices.Sorted(maps.Keys(item.Values)), ", ")))
			}
			values[i] = strings.TrimSpace(value)
			if values[i] == "" {
				return nil, fmt.Errorf("its %.70s is empty", k[i])
			}
		}
		return values, nil
	}
}

// inKeyOrder returns a step's lines or items as ItemsBlob must have them. The server refuses those without a key.
func (s *StepSpec) inKeyOrder() []Item {
	type keyed struct {
		key  []string
		item Item
	}
	var all []keyed
	for _, line := range s.Lines {
		all = append(all, keyed{item: Item{Line: line}})
	}
	for _, item := range s.Items {
		all = append(all, keyed{item: item})
	}
	keyOf := s.Key.Reader()
	for i := range all {
		all[i].key, _ = keyOf(all[i].item)
	}
	slices.SortFunc(all, func(a, b keyed) int { return slices.Compare(a.key, b.key) })
	items := make([]Item, len(all))
	for i := range all {
		items[i] = all[i].item
	}
	return items
}
