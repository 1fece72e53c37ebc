package textfile

import (
	"fmt"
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
		"Title\na;b\n1;2\n":        "remove any title",
		"Title,\na,b\n1,2\n":       "remove any title",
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
