package cli

import (
	"strings"
	"testing"
)

func TestFirstNodeAdvice(t *testing.T) {
	for _, c := range []struct {
		goos        string
		uid         int
		want, avoid string
	}{
		{"linux", 0, "Start one with 'holdfast dev'", "sudo"},
		{"linux", 1000, Sudo("dev"), "Start one with"},
		{"darwin", 0, "Docker", "holdfast dev"},
		{"windows", -1, "Docker", "sudo"},
	} {
		if got := firstNodeAdvice(c.goos, c.uid); !strings.Contains(got, c.want) || strings.Contains(got, c.avoid) {
			t.Errorf("%s, user %d: %s", c.goos, c.uid, got)
		}
	}
}
