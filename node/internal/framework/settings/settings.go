package settings

import (
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/strictjson"
)

// Definition describes a setting of any type.
type Definition struct {
	Name, Description string
	Default           json.RawMessage
	check             func([]byte) error
	level             func([]byte) uint32
	checkChange       func(fsm.Reader, []byte) error
}

// Leveled is a value with fields that the nodes of earlier releases would ignore.
type Leveled interface{ FeatureLevel() uint32 }

// FeatureLevel returns the level that a result of Parse needs.
func FeatureLevel(row fsm.Setting) uint32 { return definitions[row.Name].level([]byte(row.JSON)) }

func (s *Setting[T]) levelOf(text []byte) uint32 {
	v, _ := s.decode(text) // it fails only for the empty text that restores the default
	if leveled, ok := any(v).(Leveled); ok {
		return leveled.FeatureLevel()
	}
	return fsm.BaseFeatureLevel
}

// Gradual is a value with checks that came after a release. They apply only to what differs from the value in force.
type Gradual[T any] interface{ CheckChange(current T) error }

// CheckChange applies those checks to a result of Parse. A rollback does without them.
func CheckChange(r fsm.Reader, row fsm.Setting) error {
	return definitions[row.Name].checkChange(r, []byte(row.JSON))
}

func (s *Setting[T]) changeError(r fsm.Reader, text []byte) error {
	v, _ := s.decode(text) // as in levelOf
	if gradual, ok := any(v).(Gradual[T]); ok {
		return gradual.CheckChange(s.Get(r))
	}
	return nil
}

var definitions = map[string]Definition{}

// Setting is a setting whose value is a T.
type Setting[T any] struct {
	Definition
	fallback T
	cache    atomic.Pointer[decoded[T]]
}

type decoded[T any] struct {
	text  string
	value T
}

// Define declares a setting during package initialization. validate may be nil.
// If T is a struct, fields that a value omits keep their defaults.
func Define[T any](name, description string, fallback T, validate func(T) error) *Setting[T] {
	text, err := marshal(fallback)
	if _, taken := definitions[name]; taken || err != nil {
		panic(fmt.Sprintf("settings: %s is defined twice, or its default is not JSON (%v)", name, err))
	}
	s := &Setting[T]{fallback: fallback}
	s.Definition = Definition{name, description, text, func(text []byte) error {
		if err := strictjson.Decode(text, new(T)); err != nil {
			return err
		}
		v, err := s.decode(text)
		if err != nil || validate == nil {
			return err
		}
		return validate(v)
	}, s.levelOf, s.changeError}
	definitions[name] = s.Definition
	return s
}

// decode ignores unknown fields, which a newer release may have stored.
func (s *Setting[T]) decode(text []byte) (v T, err error) {
	if reflect.TypeFor[T]().Kind() == reflect.Struct && len(text) > 0 && text[0] == '{' {
		var fields map[string]json.RawMessage
		if err := cmp.Or(json.Unmarshal(s.Default, &fields), json.Unmarshal(text, &fields)); err != nil {
			return v, err
		}
		if text, err = json.Marshal(fields); err != nil {
			return v, err
		}
	}
	err = json.Unmarshal(text, &v)
	return v, err
}

// Get returns the value in force. It is cheap enough for every request. The
// value is shared: do not modify its slices or maps.
func (s *Setting[T]) Get(r fsm.Reader) T {
	row, ok := fsm.SettingValues.Get(r, s.Name)
	if !ok {
		return s.fallback
	}
	if c := s.cache.Load(); c != nil && c.text == row.JSON {
		return c.value
	}
	v, err := s.decode([]byte(row.JSON))
	if err != nil { // only if a release changed the setting's type
		v = s.fallback
	}
	s.cache.Store(&decoded[T]{row.JSON, v})
	return v
}

// Inherited returns the value that a restored backup had; see fsm.InheritedSetting.
func (s *Setting[T]) Inherited(r fsm.Reader) (v T, ok bool) {
	row, ok := fsm.InheritedSettings.Get(r, s.Name)
	if !ok {
		return v, false
	}
	v, err := s.decode([]byte(row.JSON))
	return v, err == nil
}

// All returns every definition, sorted by name.
func All() []Definition {
	return slices.SortedFunc(maps.Values(definitions), func(a, b Definition) int { return cmp.Compare(a.Name, b.Name) })
}

// Parse validates a JSON value and returns its row for fsm.ChangeSettings. A nil
// value restores the default.
func Parse(name string, value []byte) (fsm.Setting, error) {
	row := fsm.Setting{Name: name}
	def, ok := definitions[name]
	if !ok {
		return row, unknown(name)
	}
	if value == nil {
		return row, nil
	}
	text := jsontext.Value(value).Clone()
	if err := text.Canonicalize(jsontext.CanonicalizeRawInts(false)); err != nil {
		return row, err
	}
	row.JSON = string(text)
	return row, def.check(text)
}

// unknown explains the two ways in which dotted names are mistaken for nesting.
func unknown(name string) error {
	for _, def := range All() {
		if strings.HasPrefix(def.Name, name+".") {
			return fmt.Errorf("unknown setting: write each name in full, such as %s", def.Name)
		}
		if field, ok := strings.CutPrefix(name, def.Name+"."); ok {
			return fmt.Errorf("unknown setting: %s is set as a whole, as in '{%.64s: ...}'", def.Name, field)
		}
	}
	return errors.New("unknown setting: see 'holdfast settings list'")
}

// marshal writes nil slices and maps as empty ones, because Parse refuses null.
func marshal(v any) ([]byte, error) {
	if d, ok := v.(client.Duration); ok {
		v = d.String() // "0s" instead of ""
	}
	return jsonv2.Marshal(v, jsonv2.Deterministic(true))
}

// Between returns a validator for an inclusive range.
func Between[T cmp.Ordered](low, high T) func(T) error {
	return func(v T) error {
		if v < low || v > high {
			return fmt.Errorf("must be between %v and %v, got %v", low, high, v)
		}
		return nil
	}
}

// DurationBetween is Between for durations.
func DurationBetween(low, high time.Duration) func(client.Duration) error {
	return Between(client.Duration(low), client.Duration(high))
}
