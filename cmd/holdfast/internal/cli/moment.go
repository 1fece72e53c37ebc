package cli

import (
	"fmt"
	"time"

	"holdfast/internal/units"
)

// Moment reads a date, a time, or how long ago it was; nothing is the zero time.
func Moment(s string) (time.Time, error) {
	if s == "" {
		return time.Time{}, nil
	}
	if d, err := units.ParseDuration(s); err == nil {
		return time.Now().Add(-d), nil
	}
	for _, layout := range []string{time.RFC3339, time.DateTime, time.DateOnly} {
		if t, err := time.Parse(layout, s); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("%q: want a date (2026-01-31), a time (2026-01-31T12:00:00Z) or an age (2h)", s)
}
