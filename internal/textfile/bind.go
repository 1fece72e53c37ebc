package textfile

import (
	"cmp"
	"encoding"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"

	"holdfast/internal/strictjson"
	"holdfast/internal/suggest"
	"holdfast/internal/units"
)

// decodeNode stores a YAML tree, already checked by expandedSize, in a Go value.
// The library's own decoder would drop nulls from lists, truncate fractions,
// ignore json tags and quote values in errors.
func decodeNode(n *yaml.Node, into any) error {
	v := reflect.ValueOf(into)
	if v.Kind() != reflect.Pointer || v.IsNil() {
		return fmt.Errorf("textfile: cannot decode into %T, want a non-nil pointer", into)
	}
	return bind(n, v.Elem(), "")
}

func bind(n *yaml.Node, v reflect.Value, path string) error {
	n = resolve(n)
	if _, known := tagNames[n.Tag]; !known {
		return errorAt(n.Line, path, "unsupported YAML tag: quote a value that starts with !")
	}
	if v.Kind() == reflect.Pointer {
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		return bind(n, v.Elem(), path)
	}
	isText := n.Kind == yaml.ScalarNode && !isNull(n)
	if u, ok := v.Addr().Interface().(encoding.TextUnmarshaler); ok {
		if !isText {
			return mismatch(n, path, "a string")
		}
		if err := u.UnmarshalText([]byte(n.Value)); err != nil {
			return errorAt(n.Line, path, "%w", err)
		}
		return nil
	}
	if short, ok := v.Addr().Interface().(strictjson.Shorthand); ok && isText {
		if err := short.SetShorthand(n.Value); err != nil {
			return errorAt(n.Line, path, "%w", err)
		}
		return nil
	}
	switch kind := v.Kind(); {
	case kind == reflect.String:
		if !isText || n.Tag == "!!binary" {
			return mismatch(n, path, "a string: quote it")
		}
		v.SetString(n.Value)
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8 && isText:
		data, err := base64.StdEncoding.DecodeString(n.Value)
		if err != nil {
			return errorAt(n.Line, path, "%w", err)
		}
		v.SetBytes(data)
	case kind == reflect.Slice && isText && reflect.PointerTo(v.Type()).Implements(reflect.TypeFor[json.Unmarshaler]()):
		text, _ := json.Marshal(n.Value) // a list that may be written as its only element
		if err := json.Unmarshal(text, v.Addr().Interface()); err != nil {
			return errorAt(n.Line, path, "%w", err)
		}
	case kind == reflect.Slice:
		return bindList(n, v, path)
	case kind == reflect.Struct:
		return bindStruct(n, v, path)
	case kind == reflect.Map:
		return bindMap(n, v, path)
	case v.CanInt() || v.CanUint():
		return bindInteger(n, v, path)
	case kind == reflect.Bool:
		if !scalar(n, v.Addr().Interface()) {
			return mismatch(n, path, "true or false")
		}
	case v.CanFloat():
		if !scalar(n, v.Addr().Interface()) || math.IsNaN(v.Float()) || math.IsInf(v.Float(), 0) {
			return mismatch(n, path, "a finite number")
		}
	default:
		if n.Decode(v.Addr().Interface()) != nil {
			return mismatch(n, path, v.Type().String())
		}
	}
	return nil
}

// scalar decodes a number or boolean, which YAML may have in quotes.
func scalar(n *yaml.Node, into any) bool {
	plain := yaml.Node{Kind: yaml.ScalarNode, Value: n.Value}
	if n.Kind != yaml.ScalarNode || plain.ShortTag() == "!!null" {
		return false
	}
	return plain.Decode(into) == nil
}

func bindInteger(n *yaml.Node, v reflect.Value, path string) error {
	var number any
	scalar(n, &number)
	switch x := number.(type) {
	case int, int64, uint64:
	case float64:
		if x != math.Trunc(x) {
			return errorAt(n.Line, path, "it is a fraction, want a whole number")
		}
		number = strconv.FormatFloat(x, 'f', 0, 64)
	default:
		if !strings.HasSuffix(path, "bytes") && !strings.HasSuffix(path, "_bps") {
			return mismatch(n, path, "a whole number")
		}
		var err error
		if number, err = units.ParseSize(n.Value); err != nil {
			return mismatch(n, path, "a size such as 512MiB")
		}
	}
	digits := fmt.Sprint(number)
	if i, err := strconv.ParseInt(digits, 10, v.Type().Bits()); err == nil && v.CanInt() {
		v.SetInt(i)
	} else if u, err := strconv.ParseUint(digits, 10, v.Type().Bits()); err == nil && v.CanUint() {
		v.SetUint(u)
	} else {
		return errorAt(n.Line, path, "the number is out of range")
	}
	return nil
}

func bindList(n *yaml.Node, v reflect.Value, path string) error {
	if n.Kind != yaml.SequenceNode {
		return mismatch(n, path, "a list")
	}
	v.Set(reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content)))
	for i, item := range n.Content {
		if err := bind(item, v.Index(i), path+"["+strconv.Itoa(i)+"]"); err != nil {
			return err
		}
	}
	return nil
}

func bindMap(n *yaml.Node, v reflect.Value, path string) error {
	all, err := entries(n, path)
	if err != nil {
		return err
	}
	v.Set(reflect.MakeMapWithSize(v.Type(), len(all)))
	for _, e := range all {
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		name := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: e.key, Line: e.line}
		if err := bind(name, key, path); err != nil {
			return err
		}
		if !isBlank(e.value) {
			if err := bind(e.value, value, join(path, e.key)); err != nil {
				return err
			}
		}
		v.SetMapIndex(key, value)
	}
	return nil
}

func bindStruct(n *yaml.Node, v reflect.Value, path string) error {
	all, err := entries(n, path)
	if err != nil {
		return err
	}
	fields, seen := fieldsOf(v.Type()), map[string]bool{}
	for _, e := range all {
		key := e.key
		if fields[key] == nil {
			key = strings.ToLower(key)
		}
		switch {
		case fields[key] == nil:
			// A missing space after the colon makes the value part of the key.
			if i := strings.IndexAny(e.key, ":= "); i >= 0 {
				e.key = e.key[:i+1] + "..."
			}
			return errorAt(e.line, join(path, e.key), "%s", suggest.UnknownField(e.key, fields))
		case seen[key]:
			return errorAt(e.line, "", "key %q appears twice", join(path, key))
		case !isNull(e.value):
			if err := bind(e.value, v.FieldByIndex(fields[key]), join(path, key)); err != nil {
				return err
			}
		}
		seen[key] = true
	}
	return nil
}

var fieldCache sync.Map // reflect.Type to map[string][]int

// fieldsOf maps the keys of a struct to field indexes.
func fieldsOf(t reflect.Type) map[string][]int {
	if cached, ok := fieldCache.Load(t); ok {
		return cached.(map[string][]int)
	}
	fields := map[string][]int{}
	for f := range t.Fields() {
		key, options, _ := strings.Cut(cmp.Or(f.Tag.Get("yaml"), f.Tag.Get("json")), ",")
		if key == "" && f.Type.Kind() == reflect.Struct && (f.Anonymous || options == "inline") {
			for key, index := range fieldsOf(f.Type) {
				if fields[key] == nil {
					fields[key] = append([]int{f.Index[0]}, index...)
				}
			}
		} else if f.IsExported() && key != "-" {
			fields[cmp.Or(key, strings.ToLower(f.Name))] = f.Index
		}
	}
	fieldCache.Store(t, fields)
	return fields
}

type entry struct {
	key   string
	line  int
	value *yaml.Node
}

// entries lists a mapping with its merge key applied. The mapping's own keys
// win, then those of earlier sources.
func entries(n *yaml.Node, path string) ([]entry, error) {
	if n.Kind != yaml.MappingNode {
		return nil, mismatch(n, path, "an object with keys and values")
	}
	var all []entry
	var sources []*yaml.Node
	seen := map[string]bool{}
	for i := 0; i < len(n.Content); i += 2 {
		key, value := resolve(n.Content[i]), resolve(n.Content[i+1])
		switch {
		case key.Kind != yaml.ScalarNode || tagNames[key.Tag] == "":
			return nil, errorAt(key.Line, path, "a key must be a string: quote it")
		case seen[key.Value]:
			return nil, errorAt(key.Line, "", "key %.200q appears twice", join(path, key.Value))
		case key.Tag != "!!merge":
			all = append(all, entry{key.Value, key.Line, value})
		case value.Kind == yaml.SequenceNode:
			sources = value.Content
		default:
			sources = []*yaml.Node{value}
		}
		seen[key.Value] = true
	}
	for _, source := range sources {
		merged, err := entries(resolve(source), path)
		if err != nil {
			return nil, err
		}
		for _, e := range merged {
			if !seen[e.key] {
				all, seen[e.key] = append(all, e), true
			}
		}
	}
	return all, nil
}

var tagNames = map[string]string{
	"!!str": "a string", "!!merge": "a string", "!!timestamp": "a date", "!!binary": "binary data", "!!null": "null",
	"!!int": "a number", "!!float": "a number", "!!bool": "a boolean", "!!seq": "a list", "!!map": "an object",
}

func mismatch(n *yaml.Node, path, want string) error {
	return errorAt(n.Line, path, "it is %s, want %s", cmp.Or(tagNames[n.Tag], "a tagged value"), want)
}

func resolve(n *yaml.Node) *yaml.Node { return cmp.Or(n.Alias, n) }
func isNull(n *yaml.Node) bool        { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }
func isBlank(n *yaml.Node) bool       { return isNull(n) && n.Value == "" }
func join(path, key string) string    { return strings.TrimPrefix(path+"."+key, ".") }
