package transport

import (
	"testing"
	"time"

	"github.com/quic-go/quic-go"
)

func TestLongerPathIsToldFromAQueue(t *testing.T) {
	// Each letter is a tick of 200 ms: a quiet one that measures a Short or a Long round trip, a quiet
	// one that measures nothing (.), or one that is Busy and measures a long round trip.
	for name, c := range map[string]struct {
		ticks string
		want  bool
	}{
		"quiet":                       {"SL..L..", true},
		"a transfer begins meanwhile": {"SLBBBBB", true},
		"not yet":                     {"SLBBBB", false},
		"one late packet":             {"SL..S..L..", false},
		"its own queue":               {"SBBBBBBBBBB", false},
		"that queue drains":           {"SBBLBBBBBBB", false},
		"a pause between transfers":   {"SBB...BBBBBBB", false},
		"after a transfer":            {"SBB..LBBBBB", true},
	} {
		var w pathWatch
		var got bool
		stats := quic.ConnectionStats{MinRTT: time.Millisecond}
		for i, tick := range c.ticks {
			long := 150*time.Millisecond + time.Duration(i)
			switch tick {
			case 'S':
				stats.LatestRTT = stats.MinRTT
			case 'L':
				stats.LatestRTT = long
			case 'B':
				stats.LatestRTT = long
				stats.BytesSent += 100_000
			}
			got = w.longer(time.Unix(1e9, 0).Add(time.Duration(i)*200*time.Millisecond), stats)
		}
		if got != c.want {
			t.Errorf("%s (%s): got %v", name, c.ticks, got)
		}
	}
}
