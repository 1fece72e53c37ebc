package textfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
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
		err = tooLong(name, limit)
	}
	if err == nil {
		err = checkText(text, 1)
	}
	if err != nil {
		return nil, inFile(name, err)
	}
	return text, nil
}

func tooLong(name string, limit int) error {
	return &Error{File: name, Err: fmt.Errorf("more than %d bytes of text", limit)}
}

// ErrNUL is wrapped by the error for a file that has a NUL byte.
var ErrNUL = errors.New("NUL byte: the file is binary, UTF-16 without a byte order mark, UTF-32 or a mix of encodings; save it as UTF-8")

var (
	errNotUTF8     = errors.New("invalid UTF-8: the encoding may be Latin-1 or Windows-1252; save the file as UTF-8")
	errBrokenUTF16 = errors.New("invalid UTF-16: the file is truncated or mixes encodings; save it as UTF-8")
)

// checkText rejects binary data and unknown encodings in text that starts at line.
func checkText(text []byte, line int) error {
	for l := range bytes.Lines(text) {
		if bytes.IndexByte(l, 0) >= 0 {
			return &Error{Line: line, Err: ErrNUL}
		}
		if !utf8.Valid(l) {
			return &Error{Line: line, Err: errNotUTF8}
		}
		line++
	}
	return nil
}

func countLines(text []byte) int { return bytes.Count(text, []byte("\n")) }

// NewReader converts UTF-16 that has a byte order mark to UTF-8, and CRLF and CR
// to LF. It drops every byte order mark, so files can be concatenated. Unlike
// [Read], it passes invalid UTF-8 through.
func NewReader(r io.Reader) io.Reader {
	decoded := transform.NewReader(r, &undamaged{Transformer: unicode.BOMOverride(transform.Nop)})
	return transform.NewReader(decoded, normalizer{})
}

// undamaged fails where its decoder has put U+FFFD in the place of broken UTF-16.
type undamaged struct {
	transform.Transformer
	begun, isUTF16 bool
}

func (u *undamaged) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	if !u.begun && len(src) >= 2 {
		u.begun = true
		u.isUTF16 = string(src[:2]) == markLittleEndian || string(src[:2]) == markBigEndian
	}
	nDst, nSrc, err = u.Transformer.Transform(dst, src, atEOF)
	if at := bytes.Index(dst[:nDst], []byte("\ufffd")); u.isUTF16 && at >= 0 {
		return at, nSrc, &Error{Err: errBrokenUTF16}
	}
	return nDst, nSrc, err
}

// The byte order marks of UTF-16.
const (
	markLittleEndian = "\xff\xfe"
	markBigEndian    = "\xfe\xff"
)

var normalize = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "")

// normalizer applies normalize to a stream.
type normalizer struct{ transform.NopResetter }

func (normalizer) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	text := string(src)
	if len(text) > len(dst) {
		text, err = text[:len(dst)], transform.ErrShortDst
	}
	if err != nil || !atEOF {
		// The next bytes may complete a CRLF or a byte order mark.
		for _, begun := range []string{"\r", "\xef", "\xef\xbb"} {
			if before, found := strings.CutSuffix(text, begun); found {
				text, err = before, cmp.Or(err, transform.ErrShortSrc)
				break
			}
		}
	}
	return copy(dst, normalize.Replace(text)), len(text), err
}
