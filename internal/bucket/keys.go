package bucket

import (
	"fmt"
	"slices"
	"strings"
)

// unescaper decodes what a service or a proxy that decodes a path twice would take for its structure.
var unescaper = strings.NewReplacer("%2e", ".", "%2E", ".", "%2f", "/", "%2F", "/", "%5c", `\`, "%5C", `\`)

// Slashed returns a key as SeaweedFS reads it, which takes a backslash for a slash.
func Slashed(key string) string { return strings.ReplaceAll(key, `\`, "/") }

// Resolved returns a key as the most lenient service reads it, but keeps "." and "..".
func Resolved(key string) string {
	key = Slashed(unescaper.Replace(key))
	for strings.Contains(key, "//") {
		key = strings.ReplaceAll(key, "//", "/")
	}
	return strings.TrimPrefix(key, "/")
}

// CheckKey refuses a key that some service would resolve to a directory, or to a place outside the key's own prefixes.
func CheckKey(key string) error {
	isDots := func(element string) bool {
		element = strings.TrimSpace(element)
		return element == "." || element == ".."
	}
	if slices.Contains(strings.Split(Slashed(key), "/"), "") || slices.ContainsFunc(strings.Split(Resolved(key), "/"), isDots) {
		return fmt.Errorf(`the key %.200q leads to another place on some services, which find an empty element, "." or ".." in it: rename it`, key)
	}
	return nil
}
