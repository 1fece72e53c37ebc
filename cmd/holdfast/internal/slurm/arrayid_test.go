package slurm

import (
	"strings"
	"testing"
)

func TestUnnamedArrays(t *testing.T) {
	for _, c := range []struct{ args, own, want string }{
		{args: "-o %A", want: "12"},
		{args: "-O jobid,name", want: "12"},
		{args: "-o %A -j 12"}, // its pending elements have the ID
		{args: "-o %A", own: "12"},
		{args: "-o %A,%F"},
		{args: "-o %A,%i"},
		{args: "-o %j"},
		{args: "-o %A -j 12_1"}, // it has ended
	} {
		options, _, err := NewParser(SqueueOptions).Parse(strings.Fields("-j 12_[1-2] "+c.args), true)
		if err != nil {
			t.Fatal(err)
		}
		if got := UnnamedArrays(options, testRows(t, options), c.own); strings.Join(got, ",") != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
