package textfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strings"

	"holdfast/internal/lazyregexp"
)

var (
	// envLine matches a blank line, a comment or an assignment.
	envLine = lazyregexp.New(`^[ \t]*(?:#.*|(?:export[ \t]+)?([\pL\pN_.]+)[ \t]*[=:]` +
		`(?:[ \t]*('(?:\\'|[^'])*'|"(?:\\(?s:.)|[^"\\])*")[ \t]*(?:#.*)?|(.*?)(?:[ \t]#.*)?))?(?:\n|$)`)
	// envSpecial matches a reference, or what may be an escape in a quoted value.
	envSpecial = lazyregexp.New(`(?s)\\.|` + envReference)
	// bareSpecial is for values without quotes, where a backslash escapes only $.
	bareSpecial = lazyregexp.New(`\\\$|` + envReference)
)

// envReference includes a brace that is not closed, so that it is reported.
const envReference = `\$(?:\{[^}]*\}?|[A-Z0-9_]\w*)`

var envEscapes = map[string]string{`\n`: "\n", `\r`: "\r", `\"`: `"`, `\'`: `'`, `\\`: `\`, `\$`: `$`}

// ParseEnv returns the variables of a .env file whose names start with prefix.
// The name is used in errors.
//
// Outside single quotes, $NAME and ${NAME} must refer to a non-empty variable
// set earlier in the file. The process environment is never consulted, so a
// file cannot copy secrets out of it.
func ParseEnv(name string, data []byte, prefix string) (map[string]string, error) {
	text, err := Read(name, bytes.NewReader(data), MaxSize)
	if err != nil {
		return nil, err
	}
	env := envFile{vars: map[string]string{}}
	wanted := map[string]string{}
	for line := 1; len(text) > 0; {
		m := envLine().FindSubmatch(text)
		if m == nil {
			return nil, inFile(name, errorAt(line, "", "it is not KEY=value"))
		}
		if key := string(m[1]); key != "" {
			value, err := env.value(string(m[2]), strings.TrimSpace(string(m[3])))
			if strings.HasPrefix(key, prefix) {
				if err != nil {
					return nil, &Error{File: name, Line: line, Field: key, Err: err}
				}
				wanted[key] = value
			} else if prefix != "" && bytes.Contains(m[2], []byte("\n"+prefix)) {
				return nil, inFile(name, errorAt(line, key, "the value runs on over a %s line: is a closing quote missing?", prefix))
			}
			env.vars[key] = value
		}
		text, line = text[len(m[0]):], line+countLines(m[0])
	}
	return wanted, nil
}

type envFile struct {
	vars     map[string]string
	expanded int // bytes that references have produced
}

// value interprets the right side of an assignment, which is quoted or bare.
func (e *envFile) value(quoted, bare string) (string, error) {
	source, special := bare, bareSpecial
	switch {
	case strings.IndexAny(bare, `"'“‘`) == 0:
		return "", errors.New("put the whole value in one pair of straight quotes")
	case strings.HasPrefix(quoted, "'"):
		return quoted[1 : len(quoted)-1], nil
	case quoted != "":
		source, special = quoted[1:len(quoted)-1], envSpecial
	}
	var failure error
	value := special().ReplaceAllStringFunc(source, func(match string) string {
		text, err := e.expand(match)
		failure = cmp.Or(failure, err)
		return text
	})
	if failure != nil {
		return "", failure
	}
	return value, nil
}

// expand returns what an escape or a reference stands for.
func (e *envFile) expand(match string) (string, error) {
	name, isReference := strings.CutPrefix(match, "$")
	if !isReference {
		text, known := envEscapes[match]
		if !known {
			return "", errors.New("unknown escape after a backslash: put the value in single quotes to keep it as written")
		}
		return text, nil
	}
	if strings.HasSuffix(name, "}") {
		name = name[1 : len(name)-1]
	}
	value := e.vars[name]
	if value == "" {
		return "", errors.New("$ refers to a variable that has no value earlier in this file: set it there, or put the value in single quotes to keep the $")
	}
	e.expanded += len(value)
	if e.expanded > MaxSize {
		return "", fmt.Errorf("variables expand to more than %d MiB", MaxSize>>20)
	}
	return value, nil
}
