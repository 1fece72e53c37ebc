package textfile

import (
	"bytes"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"

	"holdfast/internal/lazyregexp"
)

// MaxSize is the limit in bytes on a file that is read whole, and on one value
// of a stream. It also applies after aliases and variables are expanded.
const MaxSize = 1 << 20

const (
	maxDepth = 64
	nodeSize = 16 // what a node counts toward MaxSize besides its text
)

// Unmarshal decodes one YAML document into v. Fields that the document does not
// set keep their values. The name is used in errors.
func Unmarshal(name string, data []byte, v any) error {
	doc, err := parseDocument(data)
	if doc != nil {
		err = decodeNode(doc, v)
	}
	return inFile(name, err)
}

// Marshal encodes v as YAML, by its yaml tags.
func Marshal(v any) ([]byte, error) {
	var out bytes.Buffer
	e := yaml.NewEncoder(&out)
	e.SetIndent(2)
	e.CompactSeqIndent()
	if err := e.Encode(v); err != nil {
		return nil, err
	}
	err := e.Close()
	return out.Bytes(), err
}

// Line returns the line of a field such as "steps[0].name" in a YAML document,
// or that of its closest ancestor, or 0. Use it to locate validation errors.
func Line(data []byte, field string) int {
	n, _ := parseDocument(data)
	line := 0
	for _, step := range strings.FieldsFunc(field, func(r rune) bool { return strings.ContainsRune(".[]", r) }) {
		if n == nil {
			break
		}
		children, _ := entries(n, "")
		if n.Kind == yaml.SequenceNode {
			for i, item := range n.Content {
				children = append(children, entry{strconv.Itoa(i), item.Line, resolve(item)})
			}
		}
		n = nil
		for _, e := range children {
			if e.key == step {
				n, line = e.value, e.line
			}
		}
	}
	return line
}

// ExpandedSize returns about how many bytes a YAML document holds once its aliases are expanded,
// or 0 for one that Unmarshal cannot parse.
func ExpandedSize(data []byte) int {
	doc, _ := parseDocument(data)
	if doc == nil {
		return 0
	}
	size, _ := expandedSize(doc, 0) // parseDocument has checked it
	return size
}

// parseDocument returns the only document of data, or nil if there is none.
func parseDocument(data []byte) (*yaml.Node, error) {
	text, err := Read("", bytes.NewReader(data), MaxSize)
	if err != nil {
		return nil, err
	}
	docs, err := parseYAML(text, 1)
	if err != nil || len(docs) == 0 {
		return nil, err
	}
	if len(docs) > 1 {
		return nil, errorAt(docs[1].Line, "", "the file has %d YAML documents, want one", len(docs))
	}
	if _, err := expandedSize(docs[0], 0); err != nil {
		return nil, err
	}
	return docs[0], nil
}

// parseYAML returns the non-empty documents of text that starts at firstLine.
func parseYAML(text []byte, firstLine int) ([]*yaml.Node, error) {
	if err := checkText(text, firstLine); err != nil {
		return nil, err
	}
	// The library reports control characters without a line, takes Unicode
	// separators for line breaks, and reads "! grep x" as "grep x".
	bangs := map[[2]int]bool{}
	line, column := firstLine, 0
	for _, c := range string(text) {
		switch column++; {
		case c == '\n':
			line, column = line+1, 0
		case c == '!':
			bangs[[2]int{line, column}] = true
		case unicode.IsControl(c) && c != '\t', c == '\u2028', c == '\u2029':
			return nil, errorAt(line, "", `control character %U: remove it, or write \u%04x in double quotes`, c, c)
		}
	}
	// It also accepts only the older version directive.
	text = bytes.ReplaceAll(append([]byte("\n"), text...), []byte("\n%YAML 1.2"), []byte("\n%YAML 1.1"))[1:]
	var docs []*yaml.Node
	for d := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var doc yaml.Node
		if err := d.Decode(&doc); err == io.EOF {
			return docs, nil
		} else if err != nil {
			return nil, syntaxError(err, text, firstLine)
		}
		walk(&doc, func(n *yaml.Node) {
			n.Line += firstLine - 1
			n.HeadComment, n.LineComment, n.FootComment = "", "", ""
			if n.Kind == yaml.ScalarNode && n.Style&yaml.TaggedStyle == 0 && bangs[[2]int{n.Line, n.Column}] {
				n.Tag = "!"
			}
		})
		if !isNull(doc.Content[0]) {
			docs = append(docs, doc.Content[0])
		}
	}
}

// walk visits n and its descendants without following aliases.
func walk(n *yaml.Node, visit func(*yaml.Node)) {
	visit(n)
	for _, child := range n.Content {
		walk(child, visit)
	}
}

var (
	yamlMessage = lazyregexp.New(`(?s)^(?:yaml: )?(?:line (\d+): )?(.*)`)
	// These errors count lines from 0, the others from 1.
	parserMessage = lazyregexp.New(`^did not find expected (<|node|key|'-'|',')|^found undefined tag`)
)

func syntaxError(err error, text []byte, firstLine int) error {
	m := yamlMessage().FindStringSubmatch(err.Error())
	line, _ := strconv.Atoi(m[1]) // absent for the first line
	cause := m[2]
	if rest, ok := strings.CutPrefix(cause, "unknown anchor '"); ok {
		name, _, _ := strings.Cut(rest, "'")
		before, _, _ := bytes.Cut(text, []byte("*"+name))
		line, cause = countLines(before)+1, "alias without an anchor: quote a value that starts with *"
	} else if bytes.HasPrefix(text, []byte("```")) {
		cause = "remove the Markdown code fence"
	} else if before, _, found := bytes.Cut(text, []byte(":\u00a0")); found {
		cause += fmt.Sprintf(" (line %d has a no-break space after the colon)", firstLine+countLines(before))
	} else if parserMessage.MatchString(cause) {
		line++
		cause += ": check indentation, brackets and quotes from this line on"
	} else if strings.Contains(cause, "cannot start any token") {
		cause += ": indent with spaces, not tabs, and quote a value that starts with @, % or `"
	}
	offset := min(max(line-1, 0), countLines(bytes.TrimRight(text, "\n")))
	return errorAt(firstLine+offset, "", "invalid YAML: %s", cause)
}

// expandedSize measures n with its aliases expanded and stops at the limits.
func expandedSize(n *yaml.Node, depth int) (int, error) {
	if depth > maxDepth {
		return 0, errorAt(n.Line, "", "nested more than %d levels deep", maxDepth)
	}
	size := nodeSize + len(resolve(n).Value)
	for _, child := range resolve(n).Content {
		more, err := expandedSize(child, depth+1)
		if err != nil {
			return 0, err
		}
		if size += more; size > MaxSize {
			return 0, errorAt(child.Line, "", "the value is larger than %d MiB, with any aliases expanded", MaxSize>>20)
		}
	}
	return size, nil
}
