package units

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/client/lazyregexp"
)

// maxSlurmTime is the longest timeout of a task.
const maxSlurmTime = 3650 * 24 * time.Hour

var slurmTime = lazyregexp.New(`^(?:(\d{1,7})-)?(\d{1,7})(?::(\d{1,7}))?(?::(\d{1,7}))?$`)

// ParseSlurmTime reads a time limit such as 2-12:00:00. It rounds up to minutes, as Slurm does. Zero is no limit.
func ParseSlurmTime(text string) (time.Duration, error) {
	if slices.Contains([]string{"-1", "INFINITE", "UNLIMITED"}, strings.ToUpper(text)) {
		return 0, nil
	}
	m := slurmTime().FindStringSubmatch(text)
	if m == nil {
		return 0, errors.New("want MINUTES, MM:SS, HH:MM:SS or DAYS-HH[:MM[:SS]]")
	}
	number := func(digits string) int64 {
		n, _ := strconv.ParseInt(digits, 10, 64) // 0 for an empty group
		return n
	}
	hours, minutes, seconds := number(m[2]), number(m[3]), number(m[4])
	if m[1] == "" && m[4] == "" {
		hours, minutes, seconds = 0, hours, minutes
	}
	minutes += (number(m[1])*24+hours)*60 + (seconds+59)/60
	return time.Duration(min(minutes, int64(maxSlurmTime/time.Minute))) * time.Minute, nil
}
