package textfile

import (
	"bufio"
	"errors"
	"io"
	"path/filepath"
	"strings"
)

// Decoder reads any number of values in constant memory: one JSON array,
// consecutive JSON values (NDJSON), or YAML documents that each hold a value or
// a list of values.
type Decoder struct {
	name      string
	in        *bufio.Reader
	chunkSize int
	next      func(v any) (line int, err error)
	line      int
	err       error // ended the stream
}

// NewDecoder reads r as JSON if it starts with { or [ and name does not end in
// .yaml or .yml, and otherwise as YAML.
func NewDecoder(name string, r io.Reader) *Decoder {
	return &Decoder{name: name, in: bufio.NewReaderSize(NewReader(r), 64<<10), chunkSize: chunkSize}
}

// Decode stores the next value in v, or returns io.EOF after the last. After an
// [*Error] with Skipped set, the next call continues with the next value. Any
// other error ends the stream.
func (d *Decoder) Decode(v any) error {
	if d.err != nil {
		return d.err
	}
	if d.next == nil {
		d.detectFormat()
	}
	var err error
	d.line, err = d.next(v)
	if e, ok := errors.AsType[*Error](err); !ok || !e.Skipped {
		d.err = err
	}
	return inFile(d.name, err)
}

// Line returns the line on which the last decoded value starts.
func (d *Decoder) Line() int { return d.line }

func (d *Decoder) detectFormat() {
	first := byte(' ')
	for n := 1; first == ' ' || first == '\t' || first == '\n'; n++ {
		b, err := d.in.Peek(n)
		if err != nil {
			break // a read error recurs on the next read
		}
		first = b[n-1]
	}
	// A slash starts a comment, which the JSON reader explains best.
	ext := strings.ToLower(filepath.Ext(d.name))
	if (first == '{' || first == '[' || first == '/') && ext != ".yaml" && ext != ".yml" {
		d.next = (&jsonStream{in: d.in, line: 1, array: first == '['}).next
	} else {
		d.next = (&yamlStream{in: d.in, line: 1, chunkSize: d.chunkSize, anchors: map[string]anchor{}}).next
	}
}

func skipped(err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		e.Skipped = true
	}
	return err
}
