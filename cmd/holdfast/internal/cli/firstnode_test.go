package cli

import (
	"os"
	"strings"
	"testing"
)

func TestAdviceNamesTheBinaryBehindALink(t *testing.T) {
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	name := os.Args[0]
	t.Cleanup(func() { os.Args[0] = name })
	os.Args[0] = "/home/ada/bin/sbatch"
	if got := firstNodeAdvice("linux", 1000); strings.Contains(got, "sbatch") || !strings.Contains(got, binary) {
		t.Error(got)
	}
}

func TestFirstNodeAdvice(t *testing.T) {
	for _, c := range []struct {
		goos        string
		uid         int
		want, avoid string
	}{
		{"linux", 0, "Start one with 'holdfast dev'", "sudo"},
		{"linux", 1000, Sudo("dev --login"), "Start one with"},
		{"darwin", 0, "Docker", "holdfast dev"},
		{"windows", -1, "Docker", "sudo"},
	} {
		if got := firstNodeAdvice(c.goos, c.uid); !strings.Contains(got, c.want) || strings.Contains(got, c.avoid) {
			t.Errorf("%s, user %d: %s", c.goos, c.uid, got)
		}
	}
}
