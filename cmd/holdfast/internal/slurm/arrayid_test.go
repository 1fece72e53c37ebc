package slurm

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
)

func TestArrayKeepsItsIDInTheQueue(t *testing.T) {
	for _, c := range []struct{ args, own, want string }{
		{args: "-o %A", want: "[1000000003 12] []"},
		{args: "-O jobid,name -t PD,R", want: "[1000000003 12] []"},
		{args: "-o %A -j 12", want: "[1000000003 12] []"},
		{args: "-o %A", own: "12", want: "[1000000003] []"},
		{args: "-o %A,%F", want: "[1000000003] []"},
		{args: "-o %j", want: "[1000000003] []"},
		{args: "-o %A -t all -j 12_1", want: "[1000000002] []"},
		{args: "-o %A -t R", want: "[1000000003] [12]"},
		{args: "-o %A -w b", want: "[1000000003] [12]"},
		{args: "-o %A -r", want: "[1000000003] [12]"},
		{args: "-o %A,%C", want: "[1000000003] [12]"},
	} {
		options, _, err := NewParser(SqueueOptions).Parse(strings.Fields("-j 12_[1-2] "+c.args), true)
		states, statesErr := ParseStates(strings.Split(cmp.Or(options.Value("states"), "PD,R,CG"), ","))
		if err := cmp.Or(err, statesErr); err != nil {
			t.Fatal(err)
		}
		filter := Filter{States: states, Nodes: options.List("nodelist")}
		rows, missing := NameArrays(options, filter, filter.Apply(testRows(t, options)), c.own)
		var ids []string
		for _, row := range rows {
			ids = append(ids, row.rawID())
		}
		if got := fmt.Sprint(ids, missing); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
