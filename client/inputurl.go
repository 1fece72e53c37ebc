package client

import (
	"strings"

	"holdfast/client/lazyregexp"
)

// CodeSourceFailed means that the host of an input's URL could not be reached, or failed.
const CodeSourceFailed = "source_failed"

var urlScheme = lazyregexp.New(`^[A-Za-z][A-Za-z0-9+.-]+://`) // one letter would be a drive

// IsURL reports whether an input's path is a URL, of any scheme.
func IsURL(path string) bool { return urlScheme.MatchString(path) }

// SplitInputURL splits URL[:NAME] at the last colon after the URL's host. A URL that has
// such a colon itself needs a name, or a final colon.
func SplitInputURL(word string) (url, name string) {
	_, rest, _ := strings.Cut(word, "://")
	_, path, _ := strings.Cut(rest, "/")
	if !strings.Contains(path, ":") {
		return word, ""
	}
	colon := strings.LastIndexByte(word, ':')
	return word[:colon], word[colon+1:]
}
