package translate

import (
	"fmt"
	"strings"
	"time"

	"holdfast/internal/lazyregexp"
)

// maxTimeFormatBytes is Slurm's limit.
const maxTimeFormatBytes = 31

var (
	conversionPattern = lazyregexp.New(`%-?.`)

	// conversionLayouts has those of strftime for which Go has a layout.
	conversionLayouts = map[byte]string{
		'a': "Mon", 'A': "Monday", 'b': "Jan", 'B': "January", 'c': time.ANSIC, 'd': "02", 'D': "01/02/06", 'e': "_2", 'F': time.DateOnly, 'h': "Jan",
		'H': "15", 'I': "03", 'j': "002", 'm': "01", 'M': "04", 'p': "PM", 'P': "pm", 'r': "03:04:05 PM", 'R': "15:04", 'S': "05", 'T': time.TimeOnly,
		'x': "01/02/06", 'X': time.TimeOnly, 'y': "06", 'Y': "2006", 'z': "-0700", 'Z': "MST", 'n': "\n", 't': "\t", '%': "%",
	}
)

// formatTime follows a value of SLURM_TIME_FORMAT. As in Slurm, one that is no format gives the standard form.
func formatTime(t time.Time, format string, now time.Time) string {
	if format == "relative" {
		format = relativeFormat(t, now)
	}
	if !strings.Contains(format, "%") || len(format) > maxTimeFormatBytes {
		return t.Format(timeLayout)
	}
	return conversionPattern().ReplaceAllStringFunc(format, func(conversion string) string {
		text, known := convertTime(t, conversion[len(conversion)-1])
		if !known {
			return conversion // as strftime does
		}
		if conversion[1] == '-' { // without padding
			return strings.TrimLeft(text[:len(text)-1], "0 ") + text[len(text)-1:]
		}
		return text
	})
}

func convertTime(t time.Time, letter byte) (text string, known bool) {
	year, week := t.ISOWeek()
	switch letter {
	case 's':
		return itoa(t.Unix()), true
	case 'u':
		return itoa((int(t.Weekday())+6)%7 + 1), true
	case 'w':
		return itoa(int(t.Weekday())), true
	case 'k':
		return fmt.Sprintf("%2d", t.Hour()), true
	case 'l':
		return fmt.Sprintf("%2s", t.Format("3")), true
	case 'G':
		return itoa(year), true
	case 'V':
		return fmt.Sprintf("%02d", week), true
	}
	layout, known := conversionLayouts[letter]
	return t.Format(layout), known
}

func relativeFormat(t, now time.Time) string {
	switch days := 1000*(t.Year()-now.Year()) + t.YearDay() - now.YearDay(); {
	case days == -1:
		return "Ystday %R"
	case days == 0:
		return "%T"
	case days == 1:
		return "Tomorr %R"
	case days < -365 || days > 365:
		return "%-d %b %Y"
	case days < -1 || days > 6:
		return "%-d %b %R"
	}
	return "%a %R"
}
