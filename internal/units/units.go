package units

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"holdfast/internal/lazyregexp"
)

var sizeSuffix = lazyregexp.New(`(?:([kmgtp])(i?b?)|b)?$`)

// ParseSize parses a number of bytes with an optional unit, in either case.
// K, Ki and KiB are 1024 and kB is 1000; likewise M, G, T and P.
func ParseSize(s string) (int64, error) {
	text := strings.ToLower(strings.TrimSpace(s))
	suffix := sizeSuffix().FindStringSubmatch(text)
	unit := 1.0
	if suffix[1] != "" {
		base := 1024.0
		if suffix[2] == "b" {
			base = 1000
		}
		unit = math.Pow(base, float64(1+strings.Index("kmgtp", suffix[1])))
	}
	n, err := strconv.ParseFloat(strings.TrimSpace(strings.TrimSuffix(text, suffix[0])), 64)
	size := n * unit
	inRange := size == 0 || size >= 1 && size <= 1<<60
	if err != nil || !inRange || unit == 1 && n != math.Trunc(n) {
		return 0, fmt.Errorf("%q: want a size such as 256MiB or 1GiB", s)
	}
	return int64(size), nil
}

var dayCount = lazyregexp.New(`[0-9.]+d`)

// ParseDuration is [time.ParseDuration] with one more unit: d, for 24 hours.
func ParseDuration(s string) (time.Duration, error) {
	text := s
	if strings.Contains(s, "d") {
		text = dayCount().ReplaceAllStringFunc(s, func(days string) string {
			d, err := time.ParseDuration(strings.TrimSuffix(days, "d") + "h")
			if err != nil || d > math.MaxInt64/24 {
				return days // rejected below
			}
			return (24 * d).String()
		})
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return 0, fmt.Errorf("%q: want a duration such as 90s, 1h30m or 7d", s)
	}
	return d, nil
}
