// Package wire reads and writes deterministic CBOR without reflection, for the formats that the
// state machine handles most often.
package wire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"time"
	"unicode/utf8"
)

// CBOR major types (RFC 8949, section 3.1).
const (
	MajorUint  = 0
	MajorNeg   = 1
	MajorBytes = 2
	MajorText  = 3
	MajorArray = 4
	MajorMap   = 5
	MajorOther = 7
)

// MaxDepth bounds nesting in what is only walked over (specs). Ours is 5.
const MaxDepth = 16

// Error says what is wrong with encoded input, and where. Unknown marks
// input that is well-formed but uses fields that this release does not know:
// skipping them could make replicas differ, so the node must stop instead.
type Error struct {
	offset  int
	Problem string
	Unknown bool
}

func (e *Error) Error() string {
	if e.offset == 0 {
		return e.Problem
	}
	return fmt.Sprintf("%s at byte %d", e.Problem, e.offset)
}

// Reader reads the core deterministic encoding of CBOR (RFC 8949, section
// 4.2.1) and nothing else: shortest heads, definite lengths, map keys that are
// unsigned and ascending (so never twice), valid UTF-8. The formats that are
// read a million times a minute go through it, because the reflection of the
// general library costs five times as much; the rest goes through that library.
//
// The first error sticks: every later read returns zero values, so that
// decoders check once, at the end.
type Reader struct {
	b   []byte
	off int // after an error the end, so that nothing more is read
	err error
}

// NewReader returns a reader of b.
func NewReader(b []byte) Reader { return Reader{b: b} }

// Err returns the first error.
func (w *Reader) Err() error { return w.err }

// Rest returns what has not been read. It aliases the input.
func (w *Reader) Rest() []byte { return w.b[w.off:] }

// Fail records an error at the current offset, unless there is one already.
func (w *Reader) Fail(format string, args ...any) {
	if w.err == nil {
		w.err = &Error{offset: w.off, Problem: fmt.Sprintf(format, args...)}
		w.off = len(w.b)
	}
}

// small reads an unsigned integer below 24, which is one byte, if one is next:
// every key is, and most of what lies between them.
func (w *Reader) small() (v uint64, ok bool) {
	if w.off < len(w.b) && w.b[w.off] < 24 {
		w.off++
		return uint64(w.b[w.off-1]), true
	}
	return 0, false
}

// head reads a data item's head. The value of a simple or float item is what
// its head holds.
func (w *Reader) head() (major byte, value uint64) {
	if w.err != nil {
		return MajorOther, 0
	}
	if w.off >= len(w.b) {
		w.Fail("input ends early")
		return MajorOther, 0
	}
	first := w.b[w.off]
	major, info := first>>5, first&31
	if info < 24 {
		w.off++
		return major, uint64(info)
	}
	if info > 27 {
		w.Fail("reserved or indefinite length")
		return MajorOther, 0
	}
	size := 1 << (info - 24)
	if len(w.b)-w.off-1 < size {
		w.Fail("input ends early")
		return MajorOther, 0
	}
	switch rest := w.b[w.off+1:]; size {
	case 1:
		value = uint64(rest[0])
	case 2:
		value = uint64(binary.BigEndian.Uint16(rest))
	case 4:
		value = uint64(binary.BigEndian.Uint32(rest))
	case 8:
		value = binary.BigEndian.Uint64(rest)
	}
	// Heads of floats have their own rules for the shortest form and are only
	// ever walked over.
	if major != MajorOther && (size == 1 && value < 24 || size > 1 && value>>(uint(size)*4) == 0) {
		w.Fail("integer is not in its shortest form")
		return MajorOther, 0
	}
	if major == MajorOther && size == 1 && value < 32 {
		w.Fail("a simple value is reserved")
		return MajorOther, 0
	}
	w.off += 1 + size
	return major, value
}

func (w *Reader) want(want byte, name string) uint64 {
	major, value := w.head()
	if major != want {
		w.Fail("want %s, found major type %d", name, major)
		return 0
	}
	return value
}

// Uint reads an unsigned integer of at most limit.
func (w *Reader) Uint(limit uint64) uint64 {
	v, ok := w.small()
	if !ok {
		v = w.want(MajorUint, "an unsigned integer")
	}
	if v > limit {
		w.Fail("%d is over the limit of %d", v, limit)
		return 0
	}
	return v
}

// Int reads a signed integer within [-limit-1, limit].
func (w *Reader) Int(limit uint64) int64 {
	major, value := w.head()
	if major > MajorNeg || value > limit {
		w.Fail("want an integer of at most %d", limit)
		return 0
	}
	if major == MajorNeg {
		return -1 - int64(value)
	}
	return int64(value)
}

// Bool reads true or false.
func (w *Reader) Bool() bool {
	major, value := w.head()
	if major != MajorOther || value != 20 && value != 21 {
		w.Fail("want true or false")
	}
	return value == 21
}

// Bytes returns a byte string of at most limit bytes. It aliases the input.
func (w *Reader) Bytes(limit int) []byte { return w.span(MajorBytes, "a byte string", limit) }

// Text returns a text string of at most limit bytes. It aliases the input.
func (w *Reader) Text(limit int) []byte {
	b := w.span(MajorText, "a text string", limit)
	if !utf8.Valid(b) {
		w.Fail("text is not UTF-8")
		return nil
	}
	return b
}

// Texts reads an array of names, at least one, and copies them.
func (w *Reader) Texts(limit, bytes int) (list []string) {
	for n := w.Array(limit); n > 0 && w.err == nil; n-- {
		s := w.Text(bytes)
		if len(s) == 0 {
			w.Fail("an empty text is in an array of names")
		}
		list = append(list, string(s))
	}
	if len(list) == 0 {
		w.Fail("an empty array is left out") // or the same value had two encodings
	}
	return list
}

func (w *Reader) span(major byte, name string, limit int) []byte {
	n := w.want(major, name)
	if w.err != nil {
		return nil
	}
	if n > uint64(limit) {
		w.Fail("%d bytes are over the limit of %d", n, limit)
		return nil
	}
	if n > uint64(len(w.b)-w.off) {
		w.Fail("input ends early")
		return nil
	}
	b := w.b[w.off : w.off+int(n) : w.off+int(n)]
	w.off += int(n)
	return b
}

// Array reads the head of an array of at most limit items. An item takes at
// least one byte, so the length can never make a caller allocate more than
// the input's own size.
func (w *Reader) Array(limit int) int {
	n := w.want(MajorArray, "an array")
	if n > uint64(limit) || n > uint64(len(w.b)-w.off) {
		w.Fail("an array of %d items is too long", n)
		return 0
	}
	return int(n)
}

// Fields walks the pairs of a map with unsigned keys.
type Fields struct {
	left uint64
	Key  uint64
	any  bool
}

// Fields reads the head of a map.
func (w *Reader) Fields() Fields {
	n := w.want(MajorMap, "a map")
	if n > uint64(len(w.b)-w.off) {
		w.Fail("a map of %d pairs is too long", n)
		n = 0
	}
	return Fields{left: n}
}

// Next moves to the next pair's value.
func (f *Fields) Next(w *Reader) bool {
	if f.left == 0 || w.err != nil {
		return false
	}
	f.left--
	key, ok := w.small()
	if !ok {
		key = w.want(MajorUint, "an unsigned key")
	}
	if f.any && key <= f.Key {
		w.Fail("map keys are not ascending")
	}
	f.Key, f.any = key, true
	return w.err == nil
}

// Last reports whether no pair follows the one at hand.
func (f *Fields) Last() bool { return f.left == 0 }

// Unknown refuses the field at hand as one that this release does not know.
func (f *Fields) Unknown(w *Reader, what string) {
	w.Fail("%s has the unknown field %d", what, f.Key)
	if e, ok := w.err.(*Error); ok {
		e.Unknown = true
	}
}

// Raw returns one whole data item, whatever it is, after walking over it. It
// aliases the input.
func (w *Reader) Raw(limit int) []byte {
	start := w.off
	w.Skip(MaxDepth)
	if w.err != nil {
		return nil
	}
	if w.off-start > limit {
		w.Fail("%d bytes are over the limit of %d", w.off-start, limit)
		return nil
	}
	return w.b[start:w.off:w.off]
}

// RawLike is Raw for where the item of the neighbour before is likely to stand
// again. An item says itself where it ends, so that one look tells.
func (w *Reader) RawLike(before []byte, limit int) []byte {
	if rest := w.b[w.off:]; len(before) > 0 && bytes.HasPrefix(rest, before) {
		w.off += len(before)
		return rest[:len(before):len(before)]
	}
	return w.Raw(limit)
}

// Skip walks over one data item that is nested at most depth deep.
func (w *Reader) Skip(depth int) {
	if depth == 0 {
		w.Fail("nested too deeply")
		return
	}
	major, value := w.head()
	switch major {
	case MajorBytes, MajorText:
		if value > uint64(len(w.b)-w.off) {
			w.Fail("input ends early")
			return
		}
		w.off += int(value)
	case MajorArray, MajorMap:
		items := value
		if major == MajorMap {
			items *= 2
		}
		if value > uint64(len(w.b)-w.off) || items > uint64(len(w.b)-w.off) {
			w.Fail("an array or map of %d items is too long", value)
			return
		}
		for ; items > 0 && w.err == nil; items-- {
			if depth > 1 {
				if _, ok := w.small(); ok {
					continue
				}
			}
			w.Skip(depth - 1)
		}
	case 6: // tags: none of our formats has them
		w.Fail("tags are not allowed")
	}
}

// End refuses input that goes on after what was read.
func (w *Reader) End() error {
	if w.err == nil && w.off != len(w.b) {
		w.Fail("%d bytes are left over", len(w.b)-w.off)
	}
	return w.err
}

// Duration reads nanoseconds.
func (w *Reader) Duration() time.Duration { return time.Duration(w.Int(1<<63 - 1)) }
