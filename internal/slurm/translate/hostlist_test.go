package translate

import (
	"slices"
	"strings"
	"testing"

	"holdfast/internal/slurm/stepd"
)

// Other tools have lost or added leading zeros, and misread lists that mix both forms.
var hostlists = map[string]string{
	"n1":                            "n1",
	"node1,node2,node3":             "node[1-3]",
	"b04-09,b04-10":                 "b04-[09-10]",
	"n9,n10,n11":                    "n[9-11]",
	"n099,n100":                     "n[099-100]",
	"n01,n02,n3":                    "n[01-02,3]",
	"c3,c1,c2":                      "c[3,1-2]",
	"a,a,b1":                        "a,a,b1",
	"nodeA,nodeB001,nodeB003,nodeC": "nodeA,nodeB[001,003],nodeC",
	"r1n1,r1n2,r2n1":                "r1n[1-2],r2n1",
	"n99999999998,n99999999999":     "n99999999998,n99999999999",
}

func TestHostlist(t *testing.T) {
	for names, want := range hostlists {
		if got := Hostlist(strings.Split(names, ",")); got != want {
			t.Errorf("%s: got %s, want %s", names, got, want)
		}
	}
}

func TestSortHosts(t *testing.T) {
	names := []string{"n10", "n9", "m", "n"}
	if SortHosts(names); !slices.Equal(names, []string{"m", "n", "n9", "n10"}) {
		t.Errorf("got %q", names)
	}
}

func FuzzHostlistKeepsItsNames(f *testing.F) {
	for _, list := range hostlists {
		f.Add(list)
	}
	f.Fuzz(func(t *testing.T, list string) {
		names, err := stepd.Hostnames(list)
		if err != nil {
			return
		}
		short := Hostlist(names)
		if again, err := stepd.Hostnames(short); err != nil || !slices.Equal(again, names) {
			t.Fatalf("%q became %q, which gives %q, %v", list, short, again, err)
		}
	})
}
