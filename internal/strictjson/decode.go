package strictjson

import (
	"bytes"
	"cmp"
	"encoding"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"holdfast/internal/suggest"
)

// MaxDepth bounds nesting. The deepest request of the API needs 5; the rest is
// room, and small enough that the walk's recursion costs nothing.
const MaxDepth = 16

// MaxElements bounds a list, and the keys of an object that takes any, unless the
// tag maxItems of its field says less. An empty element of two bytes can fill a
// struct of hundreds: they are counted before there are any.
const MaxElements = 1024

// Error says what is wrong with a document, and where.
type Error struct {
	Path    string // as in tasks[3].command; empty for the document itself
	Message string
	Offset  int64 // of the fault, in bytes
	TooMany bool  // the document is well-formed, but has too many elements there
}

// Error gives path and message.
func (e *Error) Error() string {
	if e.Path == "" {
		return e.Message
	}
	return e.Path + ": " + e.Message
}

// Decode checks data against the type of v, which must be a pointer, and fills
// it. Every error is an *Error. After an error, v is in no defined state.
func Decode(data []byte, v any) error { return decode(data, v, false) }

// Shorthand is a struct that a file may also give as one string.
type Shorthand interface{ SetShorthand(text string) error }

// DecodeFile is Decode for what people write. It also takes a string for a Shorthand.
func DecodeFile(data []byte, v any) error { return decode(data, v, true) }

var shorthands = json.WithUnmarshalers(json.UnmarshalFromFunc(func(dec *jsontext.Decoder, v Shorthand) error {
	if dec.PeekKind() != '"' {
		return errors.ErrUnsupported // the struct is decoded as usual
	}
	tok, err := dec.ReadToken()
	if err != nil {
		return err
	}
	return v.SetShorthand(tok.String())
}))

func decode(data []byte, v any, inFile bool) error {
	t := reflect.TypeOf(v)
	if t == nil || t.Kind() != reflect.Pointer {
		return &Error{Message: fmt.Sprintf("cannot decode into %T: want a pointer", v)}
	}
	if !utf8.Valid(data) {
		return &Error{Message: "the document is not valid UTF-8"}
	}
	dec := jsontext.NewDecoder(bytes.NewBuffer(data))
	if err := check(dec, t, MaxElements, new(int64), inFile); err != nil {
		err.Path, err.Offset = strings.TrimPrefix(err.Path, "."), max(err.Offset, dec.InputOffset())
		return err
	}
	if _, err := dec.ReadToken(); err != io.EOF {
		return &Error{Message: "more data after the end of the document", Offset: dec.InputOffset()}
	}
	// Base64 may have line breaks, as the base64 command writes it.
	options := []json.Options{json.RejectUnknownMembers(true), jsonv1.ParseBytesWithLooseRFC4648(true)}
	if inFile {
		options = append(options, shorthands)
	}
	if err := json.Unmarshal(data, v, options...); err != nil {
		return translate(err)
	}
	return nil
}

// Size returns about how many bytes Decode would allocate for a value of the type of v,
// without building it. Decode allocates nothing beyond the first fault, so neither is that counted.
func Size(data []byte, v any) int64 {
	size := int64(len(data)) // its strings
	_ = check(jsontext.NewDecoder(bytes.NewBuffer(data)), reflect.TypeOf(v), MaxElements, &size, false)
	return size
}

// mapSlots is the least number of entries for which a map has space.
const mapSlots = 8

// elementSize returns what the element at an index adds to a list, a map, or a value of any type.
func (info *typeInfo) elementSize(index int) int64 {
	const keyBytes, mapBytes = 16, 64
	switch size := int64(info.elem.Size()); {
	case info.fields != nil:
		return 0
	case info.want == kindNames['[']:
		return size
	case index == 0:
		return mapBytes + mapSlots*(keyBytes+size)
	default:
		return 2 * (keyBytes + size) // it may be half empty
	}
}

// check reads one value meant for type t without building it, and enforces the
// limits. A list or map may have limit elements. It adds to size what building it would take.
func check(dec *jsontext.Decoder, t reflect.Type, limit int, size *int64, inFile bool) *Error {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
		*size += int64(t.Size())
	}
	tok, err := dec.ReadToken()
	if err != nil {
		return translate(err)
	}
	kind, info := tok.Kind(), describe(t)
	switch {
	case kind == 'n':
		return &Error{Message: "null is not accepted: leave the field out"}
	case inFile && kind == '"' && t.Kind() == reflect.Struct && reflect.PointerTo(t).Implements(reflect.TypeFor[Shorthand]()):
		if err := reflect.New(t).Interface().(Shorthand).SetShorthand(tok.String()); err != nil {
			return &Error{Message: err.Error()}
		}
		return nil
	case info.want != "" && info.want != kindNames[kind]:
		return &Error{Message: fmt.Sprintf("want %s, got %s", info.want, kindNames[kind])}
	case kind != '{' && kind != '[':
		return nil
	case dec.StackDepth() > MaxDepth:
		return &Error{Message: fmt.Sprintf("nested deeper than %d levels", MaxDepth)}
	}
	for i := 0; kindNames[dec.PeekKind()] != ""; i++ {
		if i == limit {
			return &Error{Message: fmt.Sprintf("has more than %d elements", limit), TooMany: true}
		}
		next, name := field{info.elem, MaxElements}, ""
		if kind == '{' {
			if tok, err = dec.ReadToken(); err != nil {
				return translate(err)
			}
			name = tok.String()
		}
		if info.fields != nil {
			if next = info.fields[name]; next.typ == nil {
				return &Error{Message: suggest.UnknownField(name, info.fields)}
			}
		}
		*size += info.elementSize(i)
		if bad := check(dec, next.typ, next.limit, size, inFile); bad != nil {
			if kind == '{' {
				bad.Path = fmt.Sprintf(".%.64s%s", name, bad.Path)
			} else {
				bad.Path = fmt.Sprintf("[%d]%s", i, bad.Path)
			}
			return bad
		}
	}
	if _, err := dec.ReadToken(); err != nil {
		return translate(err)
	}
	return nil
}

var kindNames = [256]string{
	'n': "null", '"': "a string", '0': "a number", 't': "true or false", 'f': "true or false", '{': "an object", '[': "a list",
}

type field struct {
	typ   reflect.Type
	limit int
}

type typeInfo struct {
	want   string           // one of kindNames; empty accepts any value
	elem   reflect.Type     // of a list or map
	fields map[string]field // of a struct
}

var types sync.Map // reflect.Type to *typeInfo

func describe(t reflect.Type) *typeInfo {
	if info, ok := types.Load(t); ok {
		return info.(*typeInfo)
	}
	info := &typeInfo{elem: reflect.TypeFor[any]()}
	switch ptr, k := reflect.PointerTo(t), t.Kind(); {
	case ptr.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()):
		info.want = kindNames['"']
	case ptr.Implements(reflect.TypeFor[json.Unmarshaler]()), k == reflect.Interface:
	case k == reflect.String, k == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		info.want = kindNames['"']
	case k == reflect.Bool:
		info.want = kindNames['t']
	case k == reflect.Slice, k == reflect.Array:
		info.want, info.elem = kindNames['['], t.Elem()
	case k == reflect.Map:
		info.want, info.elem = kindNames['{'], t.Elem()
	case k == reflect.Struct:
		info.want, info.fields = kindNames['{'], map[string]field{}
		for _, f := range reflect.VisibleFields(t) {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			limit, _ := strconv.Atoi(f.Tag.Get("maxItems"))
			if f.IsExported() && name != "-" {
				info.fields[cmp.Or(name, f.Name)] = field{f.Type, cmp.Or(limit, MaxElements)}
			}
		}
	default:
		info.want = kindNames['0']
	}
	types.Store(t, info)
	return info
}

// translate rewords an error of the library.
func translate(err error) *Error {
	if e, ok := errors.AsType[*json.SemanticError](err); ok && e.Err != nil {
		out := &Error{Message: e.Err.Error(), Offset: e.ByteOffset}
		if e.JSONKind == '0' && e.GoType != nil {
			out.Path = strings.Join(slices.DeleteFunc(slices.Collect(e.JSONPointer.Tokens()), isIndex), ".")
			out.Message = fmt.Sprintf("number %.64s does not fit: want a whole number in the range of %s", e.JSONValue, e.GoType.Kind())
		}
		return out
	}
	e, ok := errors.AsType[*jsontext.SyntacticError](err)
	switch {
	case err == io.EOF, errors.Is(err, io.ErrUnexpectedEOF):
		return &Error{Message: "the document ends too early"}
	case !ok:
		return &Error{Message: err.Error()}
	case e.Err == jsontext.ErrDuplicateName:
		return &Error{Message: fmt.Sprintf("the key %.64q comes twice", e.JSONPointer.LastToken()), Offset: e.ByteOffset}
	}
	return &Error{Message: fmt.Sprintf("not JSON at byte %d: %v", e.ByteOffset, e.Err), Offset: e.ByteOffset}
}

func isIndex(token string) bool { return strings.Trim(token, "0123456789") == "" }
