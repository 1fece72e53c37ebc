// Package suggest words the error for an unknown field, for the JSON and YAML decoders.
package suggest

import (
	"fmt"
	"slices"
	"strings"
)

// UnknownField says that name is not a key of fields, and suggests the keys that
// start with it or are one typo away, ignoring case.
func UnknownField[T any](name string, fields map[string]T) string {
	message, given := fmt.Sprintf("unknown field %.64q", name), strings.ToLower(name)
	var near []string
	for field := range fields {
		if len(given) >= 3 && (strings.HasPrefix(field, given) || oneTypo(field, given)) {
			near = append(near, field)
		}
	}
	if len(near) == 0 {
		return message
	}
	slices.Sort(near)
	return message + "; did you mean " + strings.Join(near, " or ") + "?"
}

// oneTypo reports whether a and b differ by at most one added, dropped or changed
// byte, or by two swapped neighbours.
func oneTypo(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return len(a) <= 1 && len(b) <= 1 || len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0]
}
