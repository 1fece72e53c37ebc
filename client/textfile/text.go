package textfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Error is a mistake in a file.
type Error struct {
	File  string
	Line  int    // from 1; 0 if the whole file is at fault
	Field string // such as mounts[0].source; may be empty
	Err   error
	// Skipped means that a Decoder lost only this value and can continue.
	Skipped bool
}

func (e *Error) Error() string {
	place := e.File
	if e.Line > 0 {
		place = strings.TrimSpace(fmt.Sprintf("%s line %d", e.File, e.Line))
	}
	parts := []string{place, fmt.Sprintf("%.200s", e.Field), e.Err.Error()}
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), ": ")
}

func (e *Error) Unwrap() error { return e.Err }

func errorAt(line int, field, format string, args ...any) *Error {
	return &Error{Line: line, Field: field, Err: fmt.Errorf(format, args...)}
}

// inFile adds the file's name to an *Error and returns other errors as they are.
func inFile(name string, err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		e.File = name
	}
	return err
}

// ReadFile is [Read] for the file at path.
func ReadFile(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return Read(path, f, limit)
}

// Read returns r as valid UTF-8 with LF line endings. More than limit bytes of
// text are an error. The name is used in errors.
func Read(name string, r io.Reader, limit int) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(NewReader(r), int64(limit)+1))
	if err == nil && len(text) > limit {
		err = errorAt(0, "", "more than %d bytes of text", limit)
	}
	if err == nil {
		err = checkText(text, 1)
	}
	if err != nil {
		return nil, inFile(name, err)
	}
	return text, nil
}

// ErrNUL is wrapped by the error for a file that has a NUL byte.
var ErrNUL = errors.New("NUL byte: the file is binary, UTF-32 or a mix of encodings; save it as UTF-8")

// checkText rejects binary data and unknown encodings in text that starts at line.
func checkText(text []byte, line int) error {
	for l := range bytes.Lines(text) {
		if !utf8.Valid(l) {
			return errorAt(line, "", "invalid UTF-8: the encoding may be Latin-1 or Windows-1252; save the file as UTF-8")
		}
		if bytes.IndexByte(l, 0) >= 0 {
			return &Error{Line: line, Err: ErrNUL}
		}
		line++
	}
	return nil
}

func countLines(text []byte) int { return bytes.Count(text, []byte("\n")) }

// NewReader converts UTF-16 to UTF-8, and CRLF and CR to LF. It drops a byte
// order mark at the start of any line, so files can be concatenated. Unlike
// [Read], it passes invalid UTF-8 through.
func NewReader(r io.Reader) io.Reader {
	return &reader{in: bufio.NewReaderSize(r, 64<<10), prev: '\n'}
}

type reader struct {
	in    *bufio.Reader
	order binary.ByteOrder // of UTF-16; nil for UTF-8
	line  int              // 0 until the encoding is known
	prev  rune
	out   bytes.Buffer
	err   error
}

func (r *reader) Read(p []byte) (int, error) {
	if r.line == 0 {
		r.line = 1
		r.detectEncoding()
	}
	// Return what is there instead of waiting for a slow pipe to fill p.
	for r.err == nil && r.out.Len() < len(p) && (r.out.Len() == 0 || r.in.Buffered() > 0) {
		r.err = r.convertRune()
	}
	if r.out.Len() == 0 {
		return 0, r.err
	}
	return r.out.Read(p)
}

func (r *reader) detectEncoding() {
	switch b, err := r.in.Peek(2); {
	case err != nil:
		if len(b) == 0 || err != io.EOF {
			r.err = err
		}
	case string(b) == "\xff\xfe", b[0] != 0 && b[1] == 0:
		r.order = binary.LittleEndian
	case string(b) == "\xfe\xff", b[0] == 0 && b[1] != 0:
		r.order = binary.BigEndian
	}
}

func (r *reader) convertRune() error {
	c, size, err := r.readRune()
	switch {
	case err != nil:
		return err
	case c == utf8.RuneError && size == 1:
		r.out.WriteByte(0xff) // stays invalid
	case c == '\ufeff' && (r.prev == '\n' || r.prev == '\r'), c == '\n' && r.prev == '\r':
		c = '\n'
	case c == '\r', c == '\n':
		r.out.WriteByte('\n')
		r.line++
	default:
		r.out.WriteRune(c)
	}
	r.prev = c
	return nil
}

// readRune reports broken UTF-16, which golang.org/x/text would replace silently.
func (r *reader) readRune() (rune, int, error) {
	if r.order == nil {
		return r.in.ReadRune()
	}
	b, err := r.in.Peek(2)
	if err == nil {
		c, valid := rune(r.order.Uint16(b)), true
		if utf16.IsSurrogate(c) {
			if b, err = r.in.Peek(4); err == nil {
				c = utf16.DecodeRune(c, rune(r.order.Uint16(b[2:])))
			}
			valid = err == nil && c != utf8.RuneError
		}
		if valid {
			size, err := r.in.Discard(len(b))
			return c, size, err
		}
	}
	if err == nil || err == io.EOF && len(b) > 0 {
		err = errorAt(r.line, "", "invalid UTF-16: the file is truncated or mixes encodings; save it as UTF-8")
	}
	return 0, 0, err
}
