package textfile

import (
	"strings"
	"testing"
)

func TestRowsOfUnitsAndTotalsAreNoted(t *testing.T) {
	for text, want := range map[string]string{
		"id,mass\n,mg\na,1\nb,NA\nc,\n":                 "line 2 looks like units",
		"id,mass\n,mg\na,1\n":                           "line 2 looks like units",
		"id,mass\n,-\na,1\nb,2\n":                       "line 2 looks like units",
		"id,day\n,[date]\na,2024-01-02\nb,2024-01-03\n": "line 2 looks like units",
		"id,mass\na,1\nb,5\nTotals:,6\n":                "line 4 looks like a total",
		"id,mass\na,1\nb,5\nTOTAL (n=2),6\n":            "line 4 looks like a total",
		"n,id,mass\n1,a,1\n2,b,5\n,Mean,3\n":            "line 4 looks like a total",
		"id\tmass\na\t1,5\nb\t5,1\n\t6,6\n":             "line 4 looks like a total",
		"id,mass\na,1\n#b,5\nc,2\n":                     "line 3 looks like a comment",

		"colour,n\n#fff,1\n#000,5\n":                 "",
		"id,mass\na,1\nb,2\nc,3\n":                   "",
		"id,mass\na,NA\nb,2\nc,4\n":                  "",
		"id,mass\na,1\nb,2\n,4\n":                    "",
		"id,kit\na,total RNA\nb,mRNA\nc,total RNA\n": "",
		"id,mass\na,1\nb,2\ntotal_rna,7\n":           "",
	} {
		table, err := ReadTable("t.csv", []byte(text))
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		if got := strings.Join(table.Notes, "; "); !strings.HasPrefix(got, want) || want == "" && got != "" || len(table.Notes) > 1 {
			t.Errorf("%q: the notes are %q, want %q", text, got, want)
		}
	}
}

func TestRowsThatQuotesJoinAreNoted(t *testing.T) {
	for text, want := range map[string]string{
		"id\tn\tnote\na\t1\tliver\nb\t2\t\"\nc\t3\t\"\nd\t4\tlung\n": "lines 3 to 4",
		"id,note,n\na,\"big,1\nb,small,2\nc,5\",3\nd,none,4\n":       "lines 2 to 4",
		"id,n,note\na,1,\"cold,\nand dry\"\nb,2,warm\n":              "",
	} {
		table, err := ReadTable("t.csv", []byte(text))
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		if got, _, _ := strings.Cut(strings.Join(table.Notes, "; "), " count as one row"); got != want {
			t.Errorf("%q: the notes are %q, want %q", text, table.Notes, want)
		}
	}
}
