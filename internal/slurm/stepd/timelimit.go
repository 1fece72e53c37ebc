package stepd

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
)

// maxTime is the longest timeout of a task.
const maxTime = 3650 * 24 * time.Hour

// ParseTime reads a time limit such as 2-12:00:00. It rounds up to minutes, as Slurm does. Zero is no limit.
func ParseTime(text string) (time.Duration, error) {
	if slices.Contains([]string{"-1", "INFINITE", "UNLIMITED"}, strings.ToUpper(text)) {
		return 0, nil
	}
	days, clock, hasDays := strings.Cut(text, "-")
	if !hasDays {
		days, clock = "0", text
	}
	fields := strings.Split(clock, ":")
	if !hasDays && len(fields) < 3 { // it starts with the minutes
		fields = slices.Insert(fields, 0, "0")
	}
	unitSeconds := []uint64{24 * 3600, 3600, 60, 1}
	var seconds uint64
	for i, digits := range slices.Insert(fields, 0, days) {
		n, err := strconv.ParseUint(digits, 10, 64)
		if err != nil || len(digits) > 7 || i == len(unitSeconds) {
			return 0, errors.New("want MINUTES, MM:SS, HH:MM:SS or DAYS-HH[:MM[:SS]]")
		}
		seconds += n * unitSeconds[i]
	}
	return time.Duration(min((seconds+59)/60, uint64(maxTime/time.Minute))) * time.Minute, nil
}
