package textfile

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestReadTable(t *testing.T) {
	const plain = `["id" "note"] ["007" "a b"] ["1,5" ""]`
	for text, want := range map[string]string{
		"id,note\n007,a b\n\"1,5\",\n":                   plain,
		"id\tnote\n007\ta b\n1,5\t":                      plain,
		"id;note\n007;a b\n1,5;\n":                       plain,
		"id|note\n007|a b\n1,5|\n":                       plain,
		"sep=;\nid;note\n007;a b\n1,5;\n":                plain,
		"id, note\n007, a b\n\"1,5\", \n":                plain,
		"\n# made, by hand\nid;note\n\n007;a b\n;\n1,5;": plain,
		";;;\n;id;note;\n;007;a b;\n;1,5;;\n":            plain,
		"#id,size\na,5\"\n":                              `["#id" "size"] ["a" "5\""]`,
		",x\n1,\"two\nlines\"\n":                         `["" "x"] ["1" "two\nlines"]`,
		"name\na;b\nc\n":                                 `["name"] ["a;b"] ["c"]`,
		"a, b\tc\n1\t2\n":                                `["a, b" "c"] ["1" "2"]`,

		"":                         "t.csv: it needs a row of column names",
		"a,b\n":                    "at least one more",
		"a,b\n1,2\n3\n":            "line 3: it has 1 value(s), but the header in line 1 has 2",
		"a,b\n1,2,3\n":             "line 2: it has 3 value(s)",
		"a,,c\n1,2,3\n":            "line 1: column 2 has no name",
		"a,b\n1,2\na,b\n3,4\n":     "line 3: it repeats the column names",
		"a,b\n1,\"2\n3,4\n":        "line 2: extraneous or missing",
		"a,b\n5\",x\n1,\"2\n3,4\n": "line 3: extraneous or missing",
	} {
		table, err := ReadTable("t.csv", []byte(text))
		if err != nil {
			if strings.HasPrefix(want, "[") || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: %v, want %s", text, err, want)
			}
			continue
		}
		got := fmt.Sprintf("%q", table.Columns)
		for _, row := range table.Rows {
			got += fmt.Sprintf(" %q", row.Values)
		}
		if got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func describe(table *Table, err error) string {
	if err != nil {
		return err.Error()
	}
	text := fmt.Sprintf("%q", table.Columns)
	for _, row := range table.Rows {
		text += fmt.Sprintf(" %q", row.Values)
	}
	return text
}

func TestTablesAsProgramsSaveThem(t *testing.T) {
	const plain = `["a" "b"] ["1" "2"] ["3" "4"]`
	const rowNames = `["" "a" "b"] ["x" "1" "2"] ["y" "3" "4"]`
	const words = `["id" "file"] ["x" "y"] ["z" "w"]`
	for text, want := range map[string]string{
		// NumPy
		"# a,b\n1,2\n3,4\n":                   plain,
		"# run 7\n# a, b\n1,2\n3,4\n# end\n":  plain,
		"# a b\n1 2\n3 4\n":                   plain,
		"# a\tb\n1\t2\n3\t4\n":                plain,
		"# a b\n1.5e+00  nan\n":               `["a" "b"] ["1.5e+00" "nan"]`,
		"# a\n1\n2\n":                         `["a"] ["1"] ["2"]`,
		"# id,n\nx,1\ny,2\n":                  `["id" "n"] ["x" "1"] ["y" "2"]`,
		"# made,today\na,b\n1,2\n3,4\n":       plain,
		"# made, by hand\nid,file\nx,y\nz,w":  words,
		"# the samples\nname\nx\n":            `["name"] ["x"]`,
		"# name,path\nid,file\nx,y\n":         "line 1: it could be a comment, or the header: give --header-line (header_line) as 1 or 2",
		"1,2\n3,4\n":                          `line 1: it has "1" where a column's name belongs`,
		"1 2\n3 4\n":                          `line 1: it has "1" where`,
		"# a,b\n1 2\n3 4\n":                   `line 2: it has "1" where`,
		"# results of run 7\n1,2\n3,4\n":      `line 2: it has "1" where`,
		"first name\nAda King\nAlan Turing\n": `["first name"] ["Ada King"] ["Alan Turing"]`,

		// R and pandas
		"\"\",\"a\",\"b\"\n\"x\",1,2\n\"y\",3,4\n": rowNames,
		"\"\";\"a\";\"b\"\n\"x\";1;2\n\"y\";3;4\n": rowNames,
		"\"a\" \"b\"\n\"x\" 1 2\n\"y\" 3 4\n":      rowNames,
		"\"a\",\"b\"\n\"x\",1,2\n\"y\",3,4\n":      rowNames,
		"a\tb\nx\t1\t2\ny\t3\t4\n":                 rowNames,
		",a,b\nx,1,2\ny,3,4\n":                     rowNames,
		"\"a\" \"b\"\n1 2\n3 4\n":                  plain,
		",0,1\n0,5,6\n":                            `["" "0" "1"] ["0" "5" "6"]`,

		`"a" "b"` + "\n" + `"x" "say \"hi\"" 2`: `qmethod = "double"`,

		// a title with as many parts as there are columns
		"Results, March 2024\nname,file\na,x.txt\nb,y.txt\n": "line 1: it could be a title, or the header: give --header-line (header_line) as 1 or 2",
		"id, n\nx,1\ny,2\n":      `["id" "n"] ["x" "1"] ["y" "2"]`,
		"id, file\nx, y\nz, w\n": words,

		// spreadsheets
		"id;size, mm\r\n1;2,5\r\n":                          `["id" "size, mm"] ["1" "2,5"]`,
		"Sizes, 2026\nid;size, mm\n1;2,5\n":                 `["id" "size, mm"] ["1" "2,5"]`,
		"id,note; long\n1,a; b\n":                           `["id" "note; long"] ["1" "a; b"]`,
		"id;size, mm\n1;2,5\n2;3,5;x\n":                     "line 3: it has 3 value(s)",
		"a;b,c\n1;2,3\n":                                    "could be separated by ',' or by ';': choose with --separator",
		"size, mm\n2,5\n":                                   "or one with decimal commas",
		"Title\na;b\n1;2\n3;4\n":                            plain,
		"Title,\na,b\n1,2\n3,4\n":                           plain,
		"Title;\r\n;\r\na;b\r\n1;2\r\n3;4\r\n;\r\n":         plain,
		"\"Runs, all\",,\nBy me,,\n,a,b\n,1,2\n,3,4":        plain,
		"All samples\nid,file\nx,y\nz,w\n":                  words,
		"Samples\n\nid,file\nx,y\nz,w\n":                    words,
		"Samples\t\nid\tfile\nx\ty\nz\tw\n":                 words,
		"Date:;today;\n;;\na;b;c\n1;2;3\n":                  `["a" "b" "c"] ["1" "2" "3"]`,
		"```\na\tb\n1\t2\n```\n":                            "line 1: it looks like another format",
		"dose\n1,5\n2,5\n":                                  "line 1: it could be a title, or the header",
		"full name\nKing, Ada\nTuring, Alan\n":              "line 1: it could be a title, or the header",
		"a,\n1,2\n3,4\n":                                    "line 1: it could be a title, or the header",
		"a,,c\nx,y,z\nu,v,w\n":                              "line 1: column 2 has no name",
		"Gr\xf6\xdfe;Preis \x80\r\n1;2\r\n":                 `Windows-1252; save the file as UTF-8 (in Excel, as "CSV UTF-8")`,
		"a\x00,\x00b\x00\n\x001\x00,\x00\xe4\x00":           "line 1: NUL byte: the file is binary, UTF-16 without a byte order mark",
		"\ufeffa,b\r\n1,2\r\n\ufeffa,b\r\n3,4\r\n":          "line 3: it repeats the column names",
		"name\nGr\xf6\xdfe\nGr\xc3\xb6\xc3\x9fe\n":          "line 2: invalid UTF-8",
		"name\n\xcf\xf0\xe8\xe2\xe5\xf2\n":                  "line 2: invalid UTF-8",
		"\xff\xfea\x00\t\x00b\x00\n\x001\x00\t\x00\xe4\x00": `["a" "b"] ["1" "ä"]`,
	} {
		got := describe(TableOptions{}.Read("t.csv", strings.NewReader(text), Limits{Bytes: 1000}))
		if got != want && (strings.HasPrefix(want, "[") || !strings.Contains(got, want)) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestTableOptionsDecide(t *testing.T) {
	for _, c := range []struct {
		text    string
		options TableOptions
		want    string
	}{
		{"a;b,c\n1;2,3\n", TableOptions{Separator: ';'}, `["a" "b,c"] ["1" "2,3"]`},
		{"# a,b\nx,y\nz,w\n", TableOptions{HeaderLine: 1}, `["a" "b"] ["x" "y"] ["z" "w"]`},
		{"# a,b\nx,y\nz,w\n", TableOptions{HeaderLine: 2}, `["x" "y"] ["z" "w"]`},
		{"a, b\nx,y\nz,w\n", TableOptions{HeaderLine: 1}, `["a" "b"] ["x" "y"] ["z" "w"]`},
		{"2025,2026\n1,2\n", TableOptions{HeaderLine: 1}, `["2025" "2026"] ["1" "2"]`},
		{"dose\n1,5\n2,5\n", TableOptions{HeaderLine: 1, Separator: '\t'}, `["dose"] ["1,5"] ["2,5"]`},
		{"a\n1\n", TableOptions{HeaderLine: 9}, "t.csv: it needs a row of column names, and at least one more"},
	} {
		if got := describe(c.options.Parse("t.csv", []byte(c.text))); got != c.want {
			t.Errorf("%q with %+v: %s, want %s", c.text, c.options, got, c.want)
		}
	}
}

func TestTableNotes(t *testing.T) {
	table, err := TableOptions{}.Read("t.csv", strings.NewReader("Maße;\na;b\n1;2\n"), Limits{Bytes: 1000})
	want := []string{"line 2 is its header, and what is above was skipped"}
	if err != nil || !slices.Equal(table.Notes, want) || table.Rows[0].Line != 3 {
		t.Errorf("got %+v and %v", table, err)
	}
}

func FuzzTable(f *testing.F) {
	for _, text := range []string{"# a,b\n1,2\n", "T;\n;\na;b\n1;2\n", "\"a\" \"b\"\n\"x\" 1 2\n", "sep=|\na|\xe4\n\"|\n", `[{"a": 1}, {"b": [2]}]`, "a|b\n(0 rows)"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		table, err := TableOptions{}.Read("t.csv", strings.NewReader(text), Limits{Bytes: 1 << 20})
		if err != nil {
			return
		}
		for _, row := range table.Rows {
			if len(row.Values) != len(table.Columns) {
				t.Errorf("the row %q has other columns than %q", row.Values, table.Columns)
			}
		}
	})
}
