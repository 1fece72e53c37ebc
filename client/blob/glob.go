package blob

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/moby/patternmatcher"
)

// IsPattern reports whether a path has a wildcard, "*" or "?". It may then also use
// "[a-z]", and "**" for any number of directories.
func IsPattern(name string) bool { return strings.ContainsAny(name, "*?") }

// Matcher returns a function that reports whether a name is within one of some
// paths or patterns.
func Matcher(paths ...string) (func(name string) bool, error) {
	var matchers []*patternmatcher.PatternMatcher
	for _, p := range paths {
		if !IsPattern(p) {
			continue
		}
		m, err := patternmatcher.New([]string{p})
		if err == nil {
			_, err = m.MatchesOrParentMatches("x") // it compiles on first use
		}
		if err != nil {
			return nil, fmt.Errorf("pattern %.200q: %w", p, err)
		}
		matchers = append(matchers, m)
	}
	return func(name string) bool {
		return withinAny(name, paths) || slices.ContainsFunc(matchers, func(m *patternmatcher.PatternMatcher) bool {
			// The library's "**" stops at a newline. No pattern has a control character.
			match, _ := m.MatchesOrParentMatches(strings.ReplaceAll(name, "\n", "\t"))
			return match
		})
	}, nil
}

// Glob returns what exists of some paths or patterns, without entries that are below
// another. It also returns those that match nothing. Patterns follow no links.
func Glob(root *os.Root, paths []string, dirs ...string) (found, missing []string) {
	p := packer{root: root, PackOptions: PackOptions{Dirs: dirs}}
	for _, name := range paths {
		before := len(found)
		if _, err := root.Lstat(p.locate(name)); err == nil {
			found = append(found, name)
		} else if match, err := Matcher(name); err == nil && IsPattern(name) {
			_ = fs.WalkDir(FS(root), ".", func(name string, entry fs.DirEntry, err error) error {
				if err != nil || name == "." || !match(name) {
					return nil
				}
				if found = append(found, name); entry.IsDir() {
					return fs.SkipDir
				}
				return nil
			})
		}
		if len(found) == before {
			missing = append(missing, name)
		}
	}
	slices.SortFunc(found, func(a, b string) int { return strings.Compare(a+"/", b+"/") })
	var tops []string
	for _, name := range found {
		if len(tops) == 0 || !Within(name, tops[len(tops)-1]) {
			tops = append(tops, name)
		}
	}
	return tops, missing
}
