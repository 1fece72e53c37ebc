package textfile

import (
	"bufio"
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"unicode/utf8"

	"holdfast/internal/lazyregexp"
	"holdfast/internal/strictjson"
)

// jsonStream yields consecutive JSON values, or the items of one array.
type jsonStream struct {
	in        *bufio.Reader
	dec       *jsontext.Decoder // finds where values end; reads from the jsonStream
	array     bool
	multiline bool // a value spanned lines, so this is not NDJSON

	text   []byte // input after the last value
	line   int    // of text[0]
	offset int64  // of text[0] in dec's input
	given  int    // how much of text dec has read
}

// Read feeds dec, and keeps the text for line numbers and error recovery.
func (s *jsonStream) Read(p []byte) (int, error) {
	if s.given == len(s.text) {
		if err := s.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(p, s.text[s.given:])
	s.given += n
	return n, nil
}

func (s *jsonStream) fill() error {
	if len(s.text) > MaxSize {
		return errorAt(s.line+countLines(s.text[:s.valueStart()]), "", "the value is larger than %d MiB", MaxSize>>20)
	}
	if _, err := s.in.Peek(1); err != nil {
		return err
	}
	more, _ := s.in.Peek(s.in.Buffered())
	s.text = append(s.text, more...)
	_, err := s.in.Discard(len(more))
	return err
}

func (s *jsonStream) valueStart() int { return len(s.text) - len(bytes.TrimLeft(s.text, " \t\n")) }

func (s *jsonStream) consume(n int) {
	s.line += countLines(s.text[:n])
	s.text, s.given, s.offset = s.text[n:], s.given-n, s.offset+int64(n)
}

func (s *jsonStream) next(v any) (int, error) {
	if s.dec == nil {
		// These two mistakes are found later, where they cost only one value.
		s.dec = jsontext.NewDecoder(s, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
		s.given, s.offset = 0, 0
		if s.array {
			if _, err := s.dec.ReadToken(); err != nil {
				return 0, s.fail(err)
			}
		}
	}
	if s.array && s.dec.PeekKind() == ']' {
		return 0, s.endArray()
	}
	raw, err := s.dec.ReadValue()
	if err != nil {
		return 0, s.fail(err)
	}
	s.consume(int(s.dec.InputOffset() - s.offset))
	line := s.line - countLines(raw)
	s.multiline = s.multiline || line < s.line
	if err := checkText(raw, line); err != nil {
		return line, skipped(err)
	}
	err = strictjson.DecodeFile(raw, v)
	if e, ok := errors.AsType[*strictjson.Error](err); ok {
		err = errorAt(line+countLines(raw[:min(int(e.Offset), len(raw))]), e.Path, "%s", e.Message)
	}
	return line, skipped(err)
}

func (s *jsonStream) endArray() error {
	if _, err := s.dec.ReadToken(); err != nil {
		return s.fail(err)
	}
	s.consume(int(s.dec.InputOffset() - s.offset))
	if _, err := s.dec.ReadToken(); s.valueStart() == len(s.text) {
		return err
	}
	return errorAt(s.line+countLines(s.text[:s.valueStart()]), "", "something follows the array")
}

var trailingComma = lazyregexp.New(`^.?,\s*[]}]`)

// fail locates a syntax error and, in NDJSON, moves on to the next line.
func (s *jsonStream) fail(err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return err
	}
	at := min(max(int(syntax.ByteOffset-s.offset), 0), len(s.text))
	e := errorAt(s.line+countLines(s.text[:at]), "", "invalid JSON: %w", syntax.Err)
	c, size := utf8.DecodeRune(s.text[at:])
	notUTF8 := c == utf8.RuneError && size == 1 && utf8.FullRune(s.text[at:])
	if c == 0 || notUTF8 {
		return checkText(s.text[at:at+1], e.Line)
	}
	if bytes.HasPrefix(s.text[at:], []byte("/")) {
		e.Err = errors.New("invalid JSON: comments are not allowed")
	} else if trailingComma().Match(s.text[max(len(bytes.TrimRight(s.text[:at], " \t\n"))-1, 0):]) {
		e.Err = errors.New("invalid JSON: remove the comma before the closing bracket")
	}
	s.consume(s.valueStart())
	if errors.Is(err, io.ErrUnexpectedEOF) {
		e = errorAt(s.line, "", "the text ends before the value does: is a bracket or a quote missing?")
	}
	for !s.array && !s.multiline {
		_, rest, _ := bytes.Cut(s.text, []byte("\n"))
		if rest = bytes.TrimLeft(rest, "\n"); bytes.HasPrefix(rest, []byte("{")) {
			e.Line, e.Skipped, s.dec = s.line, true, nil
			s.consume(len(s.text) - len(rest))
		}
		if len(rest) > 0 || s.fill() != nil {
			break
		}
	}
	return e
}
