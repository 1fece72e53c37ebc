package textfile

import (
	"errors"
	"strings"
	"testing"
)

func TestRowsOfUnitsAndTotalsNeedAChoice(t *testing.T) {
	for text, c := range map[string]struct {
		line    int
		like    string
		skipped int
	}{
		"id,mass\n,mg\na,1\nb,NA\nc,\n":                 {2, "units", 1},
		"id,mass\na,1\n#b,5\nc,2\n# d,3\n":              {3, "a comment", 2},
		"id,mass\n#z,1\n,mg\na,1\n#b,9\nc,5\n,6\n":      {2, "a comment", 4},
		"id,mass\n,mg\na,1\n":                           {2, "units", 1},
		"id,mass\n,-\na,1\nb,2\n":                       {2, "units", 1},
		"id,conc\nname,ng/µl\na,1\nb,2\n":               {2, "units", 1},
		"id,mass\nunit,stone\na,1\nb,2\n":               {2, "units", 1},
		"id,day\n,[date]\na,2024-01-02\nb,2024-01-03\n": {2, "units", 1},
		"id,mass\n,mg\na,1\nb,5\n,6\n":                  {2, "units", 2},
		"id,mass\na,1\nb,5\nTotals:,6\n":                {4, "a total", 1},
		"id,mass\na,1\nb,5\nTOTAL (n=2),7\n":            {4, "a total", 1},
		"id,kit,mass\na,x,1\nb,y,5\nTotal,2 kits,6\n":   {4, "a total", 1},
		"id,mass\na,1\nb,5\nAll samples,6\n":            {4, "a total", 1},
		"n,id,mass\n1,a,1\n2,b,5\n,Mean,3\n":            {4, "a total", 1},
		"id,mass\na,1\nb,5\nc,4\nSum,10\nMean,3.33\n":   {5, "a total", 2},
		"id\tmass\na\t1,5\nb\t5,1\n\t6,6\n":             {4, "a total", 1},
	} {
		_, err := ReadTable("t.csv", []byte(text))
		if refusal, _ := errors.AsType[*Error](err); refusal == nil || refusal.Line != c.line || !strings.Contains(err.Error(), "looks like "+c.like) {
			t.Errorf("%q: %v", text, err)
		}
		for choice, want := range map[string]int{KeepOddRows: 0, SkipOddRows: c.skipped} {
			table, err := TableOptions{OddRows: choice}.Parse("t.csv", []byte(text))
			if err != nil || len(table.Rows) != strings.Count(text, "\n")-1-want || len(table.Notes) > 0 {
				t.Errorf("%q with %s: %+v, %v", text, choice, table, err)
			}
		}
	}
	if _, err := (TableOptions{OddRows: "drop"}).Parse("t.csv", []byte("id,n\na,1\n")); err == nil {
		t.Error("an unknown choice passes")
	}
}

func TestOrdinaryRowsPassWithoutAWord(t *testing.T) {
	for _, text := range []string{
		"colour,n\n#fff,1\n#000,5\n",
		"dose,id\n1,a\n#N/A,b\n2,c\n",
		"id,mass\na,1\n\"#2\",5\n",
		"id,mass\na,1\nb,2\nc,3\n",
		"id,mass\na,NA\nb,2\nc,4\n",
		"id,mass\na,1\nb,2\n,4\n",
		"id,replicate,note\na,1,x\nb,2,y\nc,3,\n",
		"n,note\n1,x\n2,y\n3,\n",
		"note,id,n\nx,a,1\ny,b,2\n,c,3\n",
		"id,kit\na,total RNA\nb,mRNA\nc,total RNA\n",
		"id,kit,replicate\na,mRNA,1\nb,mRNA,2\nc,total RNA,3\n",
		"fraction,file\nnuclear,n.fq\ntotal,t.fq\n",
		"id,mass\na,1\nb,2\ntotal_rna,7\n",
		"method,trim\ntrimmed,0.1\nwinsorized,0.2\nmean,\n",
		"method,folds\nmin,5\nmax,5\nmean,5\nsum,5\n",
		"id,dose\ncontrol,vehicle\na,1\nb,2\n",
		"id,note\na,(repeat)\nb,fine\n",
	} {
		table, err := ReadTable("t.csv", []byte(text))
		if err != nil || len(table.Notes) > 0 || len(table.Rows) != strings.Count(text, "\n")-1 {
			t.Errorf("%q: %+v, %v", text, table, err)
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
