package lateoutput

import "testing"

func TestWhichFilesAreOutputs(t *testing.T) {
	for _, c := range []struct {
		output, file string
		want         bool
	}{
		{"/work/out", "/work/out", true},
		{"/work/out", "/work/out/a/b", true},
		{"/work/out", "/work/output", false},
		{"/work/*.log", "/work/a.log", true},
		{"/work/*.log", "/work/dir/a.log", false},
		{"/work/**/*.log", "/work/dir/deep/a.log", true},
		{"/work/**/*.log", "/work/dir/a.txt", false},
		{"/work/**/*.log", "/other/a.log", false},
		{"/work/run?/**", "/work/run1/a", true},
		{"/work/a[1", "/work/a[1", true},
		{"*", "socket:[1]", false},
	} {
		if got := (Remains{Outputs: []string{"/first", c.output}}).isOutput(c.file); got != c.want {
			t.Errorf("%s is part of %s: %t", c.file, c.output, got)
		}
	}
}
