package client

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"holdfast/internal/textfile"
)

// dotenv, at the top of a directory, may hold the user's token. It is left out unless IgnoreFile asks for it.
const dotenv = ".env"

// ignoreList is a directory's IgnoreFile.
type ignoreList struct {
	own         *patternmatcher.PatternMatcher
	withDefault *patternmatcher.PatternMatcher
}

func readIgnoreFile(dir string) (*ignoreList, error) {
	file := filepath.Join(dir, IgnoreFile)
	text, err := textfile.ReadFile(file, 1<<20)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	patterns, readErr := ignorefile.ReadAll(bytes.NewReader(text))
	own, err := patternmatcher.New(patterns)
	if err = cmp.Or(readErr, err); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	for _, p := range own.Patterns() { // the matcher compiles them only on use
		if _, err := patternmatcher.MatchesOrParentMatches("x", []string{p.String()}); err != nil {
			return nil, fmt.Errorf("%s: pattern %q: %w", file, p, err)
		}
	}
	list := &ignoreList{own: own, withDefault: own}
	if info, err := os.Stat(filepath.Join(dir, dotenv)); err == nil && info.IsDir() { // often a Python virtual environment
		return list, nil
	}
	list.withDefault, err = patternmatcher.New(append([]string{dotenv}, patterns...))
	return list, err
}

func (l *ignoreList) ignores(name string, isDir bool) bool {
	for _, p := range l.own.Patterns() {
		// An exception may match something below an ignored directory.
		pattern := filepath.ToSlash(p.String())
		if isDir && p.Exclusion() && (strings.HasPrefix(pattern, name+"/") || strings.ContainsAny(path.Dir(pattern), "*?[")) {
			return false
		}
	}
	match, _ := l.withDefault.MatchesOrParentMatches(name) // the patterns were checked
	return match
}

// decides reports whether the user has left a file out, or asked for it. An exception for its
// directory, as in "*" and "!src", says nothing about the file.
func (l *ignoreList) decides(name string) bool {
	if ignored, _ := l.own.MatchesOrParentMatches(name); ignored {
		return true
	}
	return slices.ContainsFunc(l.own.Patterns(), func(p *patternmatcher.Pattern) bool {
		matches := func(name string) bool {
			match, _ := patternmatcher.MatchesOrParentMatches(name, []string{p.String()}) // it was checked
			return match
		}
		return p.Exclusion() && matches(name) && (path.Dir(name) == "." || !matches(path.Dir(name)))
	})
}
