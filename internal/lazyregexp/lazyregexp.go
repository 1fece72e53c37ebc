// Package lazyregexp compiles a regular expression at its first use. Every CLI
// command pays for the package-level patterns of the whole binary, and those with
// counted repetitions or Unicode classes take up to a millisecond each.
package lazyregexp

import (
	"regexp"
	"sync"
)

// Regexp returns the compiled expression. It is safe for concurrent use.
type Regexp func() *regexp.Regexp

// New defers regexp.MustCompile: an invalid pattern panics at its first use.
func New(pattern string) Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}

// MatchString reports whether s contains a match.
func (r Regexp) MatchString(s string) bool { return r().MatchString(s) }
