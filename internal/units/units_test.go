package units

import (
	"testing"
	"time"
)

func TestParseSize(t *testing.T) {
	for in, want := range map[string]int64{
		"0": 0, "7B": 7, "512MiB": 512 << 20, "512m": 512 << 20, "512M": 512 << 20, "1Gi": 1 << 30,
		"1.5 gib": 3 << 29, "3MB": 3e6, "3mb": 3e6, "2kB": 2000, "1e6": 1e6, "1PiB": 1 << 50,
	} {
		if got, err := ParseSize(in); err != nil || got != want {
			t.Errorf("%q: %d, %v; want %d", in, got, err, want)
		}
	}
	for _, in := range []string{"", "m", "0.5", "1.5B", "0.0001k", "-1k", "1,5G", "1ib", "nan", "inf", "9999P"} {
		if got, err := ParseSize(in); err == nil {
			t.Errorf("%q was read as %d", in, got)
		}
	}
}

func TestParseDuration(t *testing.T) {
	for in, hours := range map[string]time.Duration{"0": 0, "60m": 1, "1d": 24, "1.5d": 36, "2d3h": 51, "-1d1h": -25} {
		if got, err := ParseDuration(in); err != nil || got != hours*time.Hour {
			t.Errorf("%q: %v, %v", in, got, err)
		}
	}
	for _, in := range []string{"", "5", "d", "1.2.3d", "1day", "1ds", "300000d"} {
		if got, err := ParseDuration(in); err == nil {
			t.Errorf("%q was read as %v", in, got)
		}
	}
}
