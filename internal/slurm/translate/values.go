package translate

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/internal/lazyregexp"
)

const (
	mebibyte = 1 << 20
	day      = 24 * time.Hour
	// maxTime is the longest timeout of a task.
	maxTime = 3650 * day
	// maxElements and maxIndex bound an array. Slurm's own limit on indexes is 4,000,000.
	maxElements = 1_000_000
	maxIndex    = 1<<32 - 3
)

var (
	rangePattern  = lazyregexp.New(`^(\d{1,10})(?:-(\d{1,10})(?::(\d{1,10}))?)?$`)
	signalPattern = lazyregexp.New(`^(?i)(?:([RB]{1,2}):)?(\w+)(?:@(\d{1,5}))?$`)
)

// number reads digits that a pattern has bounded. It is 0 for an empty group.
func number(digits string) int64 {
	n, _ := strconv.ParseInt(digits, 10, 64)
	return n
}

func parseCount(text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 17)
	if err != nil || n < 1 {
		return 0, errors.New("want a number from 1 to 65535")
	}
	return n, nil
}

// ParseIndexes reads ranges such as 1-9:2,12, and returns each index once, in ascending order.
func ParseIndexes(text string) ([]int64, error) { return parseIndexes(text, maxElements) }

var errTooManyIndexes = fmt.Errorf("an array has at most %d elements", maxElements)

// parseIndexes expands no range that would make more than most.
func parseIndexes(text string, most int) (indexes []int64, err error) {
	if text == "" {
		return nil, nil
	}
	for part := range strings.SplitSeq(strings.Trim(text, "[]"), ",") {
		m := rangePattern().FindStringSubmatch(strings.TrimSpace(part))
		if m == nil {
			return nil, fmt.Errorf("%.40q is not an index or a range such as 1-100 or 0-100:10", part)
		}
		first, last, step := number(m[1]), number(m[1]), int64(1)
		if m[2] != "" {
			last = number(m[2])
		}
		if m[3] != "" {
			step = number(m[3])
		}
		if last < first || step == 0 || last > maxIndex {
			return nil, fmt.Errorf("%q is not an ascending range of indexes up to %d", part, int64(maxIndex))
		}
		if int64(len(indexes))+(last-first)/step >= int64(most) {
			return nil, errTooManyIndexes
		}
		for index := first; index <= last; index += step {
			indexes = append(indexes, index)
		}
	}
	slices.Sort(indexes)
	return slices.Compact(indexes), nil
}

// stepOf returns the distance between ascending indexes if it is always the same, and otherwise 1.
func stepOf(indexes []int64) int64 {
	if len(indexes) < 2 {
		return 1
	}
	step := indexes[1] - indexes[0]
	for i := 2; i < len(indexes); i++ {
		if indexes[i]-indexes[i-1] != step {
			return 1
		}
	}
	return step
}

// FormatIndexes writes ascending indexes as ranges without steps, which is all that some clients read.
func FormatIndexes(indexes []int64) string { return formatRuns(indexes, false) }

func formatRuns(indexes []int64, withSteps bool) string {
	var parts []string
	for len(indexes) > 0 {
		step, n := int64(1), 1
		if withSteps && len(indexes) > 2 {
			step = stepOf(indexes[:3])
		}
		for n < len(indexes) && indexes[n]-indexes[n-1] == step {
			n++
		}
		part := strconv.FormatInt(indexes[0], 10)
		if n > 1 {
			part += "-" + strconv.FormatInt(indexes[n-1], 10)
		}
		if step > 1 {
			part += ":" + strconv.FormatInt(step, 10)
		}
		parts = append(parts, part)
		indexes = indexes[n:]
	}
	return strings.Join(parts, ",")
}

// signalNames are Linux's, from 1.
var signalNames = strings.Fields("HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS")

// SignalName takes a number or a name, and returns the name without SIG.
func SignalName(text string) (string, error) {
	if n, err := strconv.Atoi(text); err == nil && n >= 1 && n <= len(signalNames) {
		return signalNames[n-1], nil
	}
	name := strings.TrimPrefix(strings.ToUpper(text), "SIG")
	if !slices.Contains(signalNames, name) {
		return "", fmt.Errorf("%.20q is not a signal such as USR1 or 10", text)
	}
	return name, nil
}

// shortTime is a duration as squeue shows it, such as 5:00 or 1-02:00:00.
func shortTime(d time.Duration) string {
	s := int64(d / time.Second)
	switch {
	case s == 0:
		return "0:00" // of every row that waits
	case d >= day:
		return longTime(d)
	case d >= time.Hour:
		return fmt.Sprintf("%d:%02d:%02d", s/3600, s/60%60, s%60)
	}
	return fmt.Sprintf("%d:%02d", s/60, s%60)
}

// longTime is a duration as sacct shows it, such as 00:05:00.
func longTime(d time.Duration) string {
	s := int64(d / time.Second)
	text := fmt.Sprintf("%02d:%02d:%02d", s/3600%24, s/60%60, s%60)
	if d >= day {
		text = fmt.Sprintf("%d-%s", d/day, text)
	}
	return text
}

func limitText(d time.Duration, format func(time.Duration) string, none string) string {
	if d == 0 {
		return none
	}
	return format(d)
}

const timeLayout = "2006-01-02T15:04:05"

func timeText(t time.Time, none string) string {
	if t.IsZero() {
		return none
	}
	return formatTime(t.Local(), os.Getenv("SLURM_TIME_FORMAT"), time.Now())
}

// sizeText uses the largest unit that loses nothing.
func sizeText(mib int64) string {
	unit := 0
	for ; mib > 0 && mib%1024 == 0 && unit < 2; unit++ {
		mib /= 1024
	}
	return fmt.Sprintf("%d%c", mib, "MGT"[unit])
}

func itoa[N int | int64 | uint32](n N) string { return strconv.FormatInt(int64(n), 10) }

// offsetBy stops at the years 1970 and 9999. A time.Duration would overflow after 292 years.
func offsetBy(now time.Time, count int64, unit time.Duration) time.Time {
	last := time.Date(9999, time.January, 1, 0, 0, 0, 0, time.UTC).Unix()
	seconds := now.Unix() + count*int64(unit/time.Second)
	return time.Unix(min(max(seconds, 0), last), int64(now.Nanosecond())).In(now.Location())
}
