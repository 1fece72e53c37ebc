package jobs

import (
	"errors"
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // any server may become the leader, with or without zone files

	"github.com/robfig/cron/v3"

	"holdfast/internal/lazyregexp"
	"holdfast/internal/units"
)

// Cron is a cron expression in a time zone.
//
// The library skips or repeats a tick when clocks change, so Cron uses it only
// within periods of a constant UTC offset. A skipped time of day fires at the
// change and a repeated one fires the first time. An expression that matches
// every hour follows elapsed time instead.
type Cron struct {
	fields *cron.SpecSchedule // nil for @every
	every  time.Duration
	zone   *time.Location
}

// crontab(5) allows 7 for Sunday, but the library does not.
var (
	rangeToSunday = lazyregexp.New(`(?i)([1-6]|mon|tue|wed|thu|fri|sat|0)-(7|sun)(,|$)`)
	sunday        = lazyregexp.New(`(^|,)7(,|$)`)
)

// ParseCron reads five cron fields, a name such as @daily, or "@every DURATION".
func ParseCron(expr, zone string) (*Cron, error) {
	loc, err := time.LoadLocation(zone)
	if err != nil || zone == "Local" || zone == "localtime" {
		return nil, fmt.Errorf("unknown time zone %.64q: use an IANA name such as Europe/Berlin", zone)
	}
	words := strings.Fields(expr)
	switch {
	case len(expr) > 256:
		return nil, errors.New("the cron expression is longer than 256 bytes")
	case strings.Contains(expr, "TZ="):
		return nil, errors.New("give the time zone separately, not in the cron expression")
	case len(words) == 2 && words[0] == "@every":
		every, err := units.ParseDuration(words[1])
		if err != nil || every < time.Second || every > 366*24*time.Hour {
			return nil, fmt.Errorf("@every needs a duration from 1s to a year, such as 90m, not %q", words[1])
		}
		return &Cron{every: every}, nil
	case len(words) == 5:
		words[4] = sunday().ReplaceAllString(rangeToSunday().ReplaceAllString(words[4], "$1-6,0$3"), "${1}0$2")
	}
	parsed, err := cron.ParseStandard(strings.Join(words, " "))
	fields, ok := parsed.(*cron.SpecSchedule)
	if err != nil || !ok {
		return nil, fmt.Errorf("invalid cron expression %q (%v): want minute, hour, day, month and weekday, as in \"30 2 * * mon-fri\"", expr, err)
	}
	const flagBit = 1 << 63 // the library's mark for "*"
	fields.Hour &^= flagBit
	// In crontab(5) a date must match both day fields if one starts with "*", as "*/2" does.
	if len(words) == 5 && (words[2][0] == '*' || words[4][0] == '*') {
		fields.Dom |= flagBit
	}
	if fields.Minute == 0 || fields.Hour == 0 || fields.Next(time.Unix(0, 0).UTC()).IsZero() {
		return nil, fmt.Errorf("the cron expression %q matches no date", expr)
	}
	return &Cron{fields: fields, zone: loc}, nil
}

// cronUnits are the five fields. A step restarts with each cycle, so it cannot be longer than one.
var cronUnits = []struct {
	name  string
	cycle int
	every string // its suffix in a duration, if it has one
}{{"minute", 60, "m"}, {"hour", 24, "h"}, {"day", 31, "d"}, {"month", 12, ""}, {"weekday", 7, "d"}}

// CheckCronSteps refuses a step such as */90 for minutes, which would fire every hour.
// ParseCron accepts it for the sake of stored schedules.
func CheckCronSteps(expr string) error {
	fields := strings.Fields(expr)
	if len(fields) != len(cronUnits) {
		return nil
	}
	for i, unit := range cronUnits {
		for part := range strings.SplitSeq(fields[i], ",") {
			_, text, _ := strings.Cut(part, "/")
			step, err := strconv.Atoi(text)
			if err != nil || step <= unit.cycle {
				continue
			}
			advice := "use @every for an interval of up to a year"
			if unit.every != "" {
				advice = fmt.Sprintf("for that interval, use \"@every %d%s\"", step, unit.every)
			}
			return fmt.Errorf("%.40q does not mean every %d %ss, because cron starts counting again after %d: %s", part, step, unit.name, unit.cycle, advice)
		}
	}
	return nil
}

// Next returns the first tick after t, or the zero time if none comes in five years.
func (c *Cron) Next(t time.Time) time.Time {
	if c.fields == nil {
		return t.Add(c.every)
	}
	timeOfDay := bits.OnesCount64(c.fields.Hour) < 24
	for from := t.Add(1); ; {
		start, end := from.In(c.zone).ZoneBounds()
		if !end.IsZero() && !end.After(from) { // ZoneBounds can end a leap year a day early
			end = from.Add(time.Hour)
		}
		offset := c.offset(from)
		if shift := offset - c.offset(start.Add(-1)); timeOfDay {
			if shift > 0 && from.Equal(start) && c.first(start, offset-shift).Before(start.Add(shift)) {
				return start
			}
			if repeatEnds := start.Add(-shift); from.Before(repeatEnds) {
				from = repeatEnds
			}
		}
		if tick := c.first(from, offset); end.IsZero() || tick.Before(end) {
			return tick
		}
		from = end
	}
}

func (c *Cron) offset(t time.Time) time.Duration {
	_, seconds := t.In(c.zone).Zone()
	return time.Duration(seconds) * time.Second
}

// first returns the first match at or after from, on a clock with a fixed offset.
func (c *Cron) first(from time.Time, offset time.Duration) time.Time {
	return c.fields.Next(from.Add(-1).In(time.FixedZone("", int(offset/time.Second))))
}

// latest returns the oldest of the last n ticks from due, which is one, up to now.
func (c *Cron) latest(due, now time.Time, n int) time.Time {
	if c.fields == nil {
		return due.Add(max(0, now.Sub(due)/c.every-time.Duration(n-1)) * c.every)
	}
	ticks := []time.Time{due}
	for t := c.Next(due); !t.IsZero() && !t.After(now); t = c.Next(t) {
		ticks = append(ticks[max(0, len(ticks)+1-n):], t)
	}
	return ticks[0]
}
