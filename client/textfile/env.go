package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/joho/godotenv"

	"holdfast/client/lazyregexp"
)

var (
	// envLine matches a blank line, a comment or an assignment. godotenv gets one
	// value at a time: it reports no lines and accepts text that assigns nothing.
	envLine = lazyregexp.New(`^[ \t]*(?:#.*|(?:export[ \t]+)?([\pL\pN_.]+)[ \t]*[=:]` +
		`(?:[ \t]*('(?:\\'|[^'])*'|"(?:\\(?s:.)|[^"\\])*")[ \t]*(?:#.*)?|(.*?)(?:[ \t]#.*)?))?(?:\n|$)`)
	envEscape = lazyregexp.New(`(?s)\\.`)
	// A NUL after $ hides a reference from godotenv, which would expand an
	// unknown one to nothing.
	hideReferences  = strings.NewReplacer(`\$`, `\$`, `$`, "$\x00")
	hiddenReference = lazyregexp.New(`\$\x00(\{[^}]*\}?|[A-Z0-9_]\w*)`)
)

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
	errQuotes := errors.New("put the whole value in one pair of straight quotes")
	source := bare
	switch {
	case strings.IndexAny(bare, `"'“‘`) == 0:
		return "", errQuotes
	case strings.HasPrefix(quoted, "'"):
		return quoted[1 : len(quoted)-1], nil
	case quoted != "":
		for _, escape := range envEscape().FindAllString(quoted, -1) {
			if !strings.Contains(`nr"'\$`, escape[1:]) {
				return "", errors.New("unknown escape after a backslash: put the value in single quotes to keep it as written")
			}
		}
		// The NULs keep godotenv from taking an escaped backslash for an escape,
		// and from trimming an escaped quote at the end.
		source = strings.ReplaceAll(quoted[:len(quoted)-1], `\\`, "\\\\\x00") + "\x00\""
	}
	parsed, err := godotenv.Unmarshal("V=" + hideReferences.Replace(source))
	if err != nil {
		return "", errQuotes
	}
	value := hiddenReference().ReplaceAllStringFunc(parsed["V"], func(ref string) string {
		name := ref[2:]
		if strings.HasSuffix(name, "}") {
			name = name[1 : len(name)-1]
		}
		if e.expanded += len(e.vars[name]); e.expanded > MaxSize {
			err = fmt.Errorf("variables expand to more than %d MiB", MaxSize>>20)
			return ""
		}
		if e.vars[name] == "" {
			err = errors.New("$ refers to a variable that has no value earlier in this file: set it there, or put the value in single quotes to keep the $")
		}
		return e.vars[name]
	})
	if err != nil {
		return "", err
	}
	return strings.ReplaceAll(value, "\x00", ""), nil
}
