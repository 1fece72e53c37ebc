package blob

import (
	"errors"
	"fmt"
	"strings"

	"holdfast/internal/safetar"
)

const skippedShown = 3 // fit in a task's message

// Skipped collects the entries that were left out, for one warning. Pass its Add
// as Unsafe. An upload reads its Source twice, so reset it at the start of each.
type Skipped struct {
	Count int
	first []string
}

// Add records an entry.
func (s *Skipped) Add(err error) {
	if s.Count++; s.Count > skippedShown {
		return
	}
	text := err.Error()
	if e, ok := errors.AsType[*safetar.EntryError](err); ok {
		text = fmt.Sprintf("%.100q (%v)", e.Name, e.Reason)
	}
	s.first = append(s.first, text)
}

// Names lists the first entries, each with its reason.
func (s *Skipped) Names() string {
	if s.Count > len(s.first) {
		return fmt.Sprintf("%d entries, such as %s", s.Count, strings.Join(s.first, ", "))
	}
	return strings.Join(s.first, ", ")
}

// String returns the warning, or "" if nothing was left out.
func (s *Skipped) String() string {
	if s.Count == 0 {
		return ""
	}
	return "skipped " + s.Names()
}
