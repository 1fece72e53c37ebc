package textfile

import (
	"bufio"
	"bytes"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"

	"holdfast/internal/lazyregexp"
)

const (
	chunkSize   = 256 << 10
	maxAnchored = 8 << 20 // expanded size of all anchors that are kept
)

// yamlStream yields documents, and the items of documents that are lists.
//
// The library builds a tree of a whole document, a hundred times its size, and
// keeps a record of every comment in a stream. So a long input is parsed in
// chunks that end before a document or an item of a top-level block list.
type yamlStream struct {
	in        *bufio.Reader
	line      int // where the next chunk starts
	chunkSize int
	carry     []byte // first line of the next chunk
	eof       bool
	queue     []*yaml.Node

	inBody    bool   // the current document has content
	directive bool   // a %directive awaits its document
	dash      string // what starts an item of the current document, if it is a list

	anchors  map[string]anchor // from earlier chunks
	anchored int
}

type anchor struct {
	node *yaml.Node
	size int
}

func (s *yamlStream) next(v any) (int, error) {
	for len(s.queue) == 0 {
		if s.eof {
			return 0, io.EOF
		}
		if err := s.parseChunk(); err != nil {
			return 0, err
		}
	}
	n := s.queue[0]
	s.queue = s.queue[1:]
	if _, err := expandedSize(n, 0); err != nil {
		return 0, err
	}
	return n.Line, skipped(decodeNode(n, v))
}

func (s *yamlStream) readChunk() ([]byte, error) {
	chunk, valueStart := s.carry, 0
	for !s.eof {
		line, err := s.in.ReadSlice('\n')
		if s.eof = err == io.EOF; err != nil && !s.eof && err != bufio.ErrBufferFull {
			return nil, err
		}
		if (len(chunk) == 0 || chunk[len(chunk)-1] == '\n') && s.startsValue(string(line)) {
			if len(chunk) >= s.chunkSize && !s.eof {
				s.carry = bytes.Clone(line)
				break
			}
			valueStart = len(chunk)
		}
		if chunk = append(chunk, line...); len(chunk)-valueStart > MaxSize {
			return nil, errorAt(s.line+countLines(chunk[:valueStart]), "",
				`the value is larger than %d MiB; write a long list with "- " items, or as JSON`, MaxSize>>20)
		}
	}
	return chunk, nil
}

// startsValue reports whether a chunk may start at line. It must see every line.
func (s *yamlStream) startsValue(line string) bool {
	blank := func(text string) bool {
		text = strings.TrimSpace(text)
		return text == "" || text[0] == '#'
	}
	startsWith := func(marker string) bool {
		rest, ok := strings.CutPrefix(line, marker)
		return ok && (rest == "" || strings.Contains(" \t\n", rest[:1]))
	}
	switch {
	case blank(line):
	case line[0] == '%':
		s.directive = true
	case startsWith("---"):
		starts := !s.directive
		s.directive, s.inBody, s.dash = false, !blank(line[3:]), ""
		return starts
	case s.inBody:
		return s.dash != "" && startsWith(s.dash)
	default:
		s.inBody = true
		if dash := line[:len(line)-len(strings.TrimLeft(line, " "))] + "-"; startsWith(dash) {
			s.dash = dash
		}
	}
	return false
}

var aliasName = lazyregexp.New(`\*[\w-]+`)

func (s *yamlStream) parseChunk() error {
	chunk, err := s.readChunk()
	if err != nil {
		return err
	}
	firstLine := s.line
	s.line += countLines(chunk)

	// Declare the earlier anchors that the chunk may use in a document of
	// placeholders, and fill these in after parsing.
	var placeholders []string
	declared := map[string]bool{}
	for _, alias := range aliasName().FindAll(chunk, -1) {
		if name := string(alias[1:]); s.anchors[name].node != nil && !declared[name] {
			placeholders, declared[name] = append(placeholders, "&"+name+" x"), true
		}
	}
	if placeholders != nil {
		chunk = append([]byte("["+strings.Join(placeholders, ", ")+"]\n---\n"), chunk...)
		firstLine -= 2
	}
	docs, err := parseYAML(chunk, firstLine)
	if err != nil {
		return err
	}
	if placeholders != nil {
		for _, n := range docs[0].Content {
			*n = *s.anchors[n.Anchor].node
		}
		docs = docs[1:]
	}
	for _, doc := range docs {
		if doc = resolve(doc); doc.Kind == yaml.SequenceNode {
			s.queue = append(s.queue, doc.Content...)
		} else {
			s.queue = append(s.queue, doc)
		}
		if len(s.queue) > MaxSize {
			return errorAt(doc.Line, "", "aliases expand to more than %d values", MaxSize)
		}
	}
	return s.keepAnchors(docs)
}

func (s *yamlStream) keepAnchors(docs []*yaml.Node) (err error) {
	walk(&yaml.Node{Content: docs}, func(n *yaml.Node) {
		if n.Anchor == "" || err != nil {
			return
		}
		var size int
		size, err = expandedSize(n, 0)
		size += len(n.Anchor)
		s.anchored += size - s.anchors[n.Anchor].size
		s.anchors[n.Anchor] = anchor{n, size}
		if s.anchored > maxAnchored {
			err = errorAt(n.Line, "", "the file's anchors hold more than %d MiB; split it, or use JSON", maxAnchored>>20)
		}
	})
	return err
}
