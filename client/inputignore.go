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
	"strings"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"holdfast/internal/private"
	"holdfast/internal/textfile"
)

// dotenv, at the top of a directory, may hold the user's token. It is left out unless IgnoreFile or includeDotenv asks for it.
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

// decides reports whether the user has left a file out, or asked for it.
func (l *ignoreList) decides(name string) bool { return private.Decides(l.own, name) }

// includeDotenv ends the default that leaves out a program's .env, if git tracks it or only its owner will read it.
func (l *ignoreList) includeDotenv(dir string, tree *private.Tree, staysPrivate func() (bool, error)) error {
	file := filepath.Join(dir, dotenv)
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() || l.decides(dotenv) || !hasProgramsVariables(file) {
		return nil
	}
	include := !tree.HasCredentials(dotenv)
	if !include && staysPrivate != nil {
		include, err = staysPrivate()
	}
	if include {
		l.withDefault = l.own
	}
	return err
}
