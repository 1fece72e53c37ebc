package clock

import (
	"testing"
	"time"
)

func TestCompare(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	voter := func(name string, ahead time.Duration) reading {
		read := now.Add(-5 * time.Minute) // the age of a reading is not skew
		return reading{name: name, voter: true, clock: read.Add(ahead), at: read}
	}
	for name, tc := range map[string]struct {
		readings          []reading
		skewed            string
		wrong, acceptable bool
	}{
		"one is fast":      {[]reading{voter("a", 0), voter("b", time.Hour), voter("c", time.Second)}, "b", false, true},
		"a worker is slow": {[]reading{voter("a", 0), {name: "w", clock: now.Add(-time.Hour), at: now}}, "w", false, true},
		"no majority":      {[]reading{voter("a", 0), voter("b", time.Hour), {voter: true, err: errLost}}, "b", false, false},
		"time is ahead":    {[]reading{voter("a", -time.Hour)}, "", true, false},
		"time is behind":   {[]reading{voter("a", time.Hour)}, "", true, true},
	} {
		status := compareAt(tc.readings, now, now)
		skewed := ""
		for _, n := range status.Nodes {
			if n.Wrong {
				skewed += n.Name
			}
		}
		if skewed != tc.skewed || status.Wrong != tc.wrong || (objection(status) == nil) != tc.acceptable {
			t.Errorf("%s: %+v", name, status)
		}
	}
}
