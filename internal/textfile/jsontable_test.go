package textfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// tableCase wants a table as describe gives it, or else a part of an error.
type tableCase struct{ text, want string }

func checkTables(t *testing.T, name string, o TableOptions, cases []tableCase) {
	t.Helper()
	for _, c := range cases {
		got := describe(o.Read(name, strings.NewReader(c.text), Limits{Bytes: 1 << 20}))
		if got != c.want && (strings.HasPrefix(c.want, "[") || !strings.Contains(got, c.want)) {
			t.Errorf("%q: %s, want %s", c.text, got, c.want)
		}
	}
}

func uses(columns ...string) func(string) bool {
	return func(column string) bool { return slices.Contains(columns, column) }
}

func TestKeysOfObjectsAreColumns(t *testing.T) {
	const plain = `["id" "n"] ["a" "1"] ["b" "2"]`
	checkTables(t, "list", TableOptions{}, []tableCase{
		{`[{"id": "a", "n": 1}, {"n": 2, "id": "b"}]`, plain},
		{"\ufeff[\r\n  {\r\n    \"id\": \"a\",\r\n    \"n\": 1\r\n  },\r\n  {\"id\": \"b\", \"n\": 2}\r\n]\r\n", plain},
		{"{\"id\": \"a\", \"n\": 1}\n\n{\"id\": \"b\", \"n\": 2}", plain},
		{"{\n  \"id\": \"a\",\n  \"n\": 1\n}\n{\n  \"id\": \"b\",\n  \"n\": 2\n}\n", plain},
		{`{"id": "a", "tags": ["x"]}`, `["id" "tags"] ["a" "[\"x\"]"]`},
		{`[{}, {"a": null}, {"b": true}]`, `["a" "b"] ["" ""] ["" ""] ["" "true"]`},
		{`[{"id": 9007199254740993123, "x": 1.10, "y": 7E010001, "z": "007"}]`, `["id" "x" "y" "z"] ["9007199254740993123" "1.10" "7E010001" "007"]`},
		{`[{"s": "\u00e4\n\"<", "o": {"k": [1, 2.0]}}]`, `["s" "o"] ["ä\n\"<" "{\"k\":[1,2.0]}"]`},
		{`[{"id": "a", "n": 1}, {"id": "b", "n": 2}, {"id": "Total", "n": 3}]`, plain + ` ["Total" "3"]`},
		{"[Na],[K]\n1,2\n", `["[Na]" "[K]"] ["1" "2"]`},

		{"[]", "it has no items"},
		{"{\"a\": 1}\n{\"a\": 2\n", "line 2: invalid JSON"},
		{"[\n{\"a\": 1},\n{\"a\": 2}\n", "line 3: invalid JSON"},
		{"[\n{\"a\": 1},\n]\n", "invalid JSON"},
		{"{\"a\": 1}\ndone\n", "line 2: invalid JSON"},
		{"{\"a\": 1}\n{\"a\": NaN}\n", "line 2: invalid JSON"},
		{`{"a": 1, "a": 2}`, "duplicate"},
		{"[{\"a\": 1},\n\"b\"]", "line 2: item 2 differs from the first"},
		{`[{"a": "\u0000"}]`, "no variable can hold"},
		{"[{\"a\": 1}]\n[{\"a\": 2}]\n", "put all items into one array"},
		{`{"samples": ["a", "b"]}`, "seems to contain the list"},
		{`{"count": 1, "items": [{"id": "a"}]}`, "seems to contain the list"},
		{`[{"samples": ["a"]}]`, `["samples"] ["[\"a\"]"]`},
	})
	checkTables(t, "list", TableOptions{Uses: uses("samples")}, []tableCase{{`{"samples": ["a"]}`, `["samples"] ["[\"a\"]"]`}})
	checkTables(t, "list", TableOptions{MayBeEmpty: true}, []tableCase{{" [ ]\n", "[]"}})
	checkTables(t, "list", TableOptions{HeaderLine: 1}, []tableCase{{"[1],[2]\na,b\n", `["[1]" "[2]"] ["a" "b"]`}})
}

func TestJSONItemsHaveTheirTextAndLine(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"list", `["ant", "bee"]`, "1:ant 1:bee"},
		{"list", "[\n 1.50,\n true\n]", "2:1.50 3:true"},
		{"list.jsonl", "\"ant\"\n\"bee\"\n", "1:ant 2:bee"},
		{"list", "[{\n\"a\": 1\n},\n{}]", `1:{"a":1} 4:{}`},
		{"list", `["ant", null]`, "list line 1: an item is empty or null: remove it"},
	} {
		table, err := ReadTable(c.name, []byte(c.text))
		got := []string{fmt.Sprint(err)}
		if err == nil {
			got = nil
			for _, row := range table.Rows {
				got = append(got, fmt.Sprintf("%d:%s", row.Line, row.Text))
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%q: %q, want %s", c.text, got, c.want)
		}
	}
}

func TestColumnsNameTheValuesOfJSONArrays(t *testing.T) {
	const plain = `["id" "n"] ["a" "1"] ["b" "2"]`
	checkTables(t, "list", TableOptions{Columns: []string{"id", "n"}}, []tableCase{
		{`[["a", 1], ["b", 2]]`, plain},
		{"[\"a\", 1]\n[\"b\", 2]\n", plain},
		{`["a", 1]`, `["id" "n"] ["a" "1"]`},
		{`[["a"]]`, "it has 1 value(s)"},
		{`[["a", 1, 2]]`, "it has more values"},
		{`[{"id": "a"}]`, "omit --columns"},
	})
	checkTables(t, "list", TableOptions{Columns: []string{"id"}}, []tableCase{{`["a", "b"]`, `["id"] ["a"] ["b"]`}})
	checkTables(t, "list", TableOptions{}, []tableCase{{`[["a", 1], ["b", 2]]`, "name its values with --columns"}})
}

func TestSparseObjectsReserveEveryColumn(t *testing.T) {
	full := errors.New("full")
	o := TableOptions{Reserve: func(rows, values int) error { return fmt.Errorf("%d rows, %d values: %w", rows, values, full) }}
	_, err := o.Parse("list", []byte(`[{"a": 1}, {"b": 1}, {}]`))
	if !errors.Is(err, full) || !strings.HasPrefix(err.Error(), "3 rows, 6 values") {
		t.Error(err)
	}
	var text strings.Builder
	for key := range maxKeys + 1 {
		fmt.Fprintf(&text, "{\"k%d\": 1}\n", key)
	}
	checkTables(t, "list", TableOptions{}, []tableCase{{text.String(), "line 257: the objects have more than 256 keys"}})
}

func TestLinesOfOneJSONArrayAreRefused(t *testing.T) {
	for text, refused := range map[string]bool{
		`["ant", "bee"]`: true, "[\n{\"a\": 1}\n]\n": true, "[]\n": true,
		"{\"a\": 1}\n": false, "[1, 2]\n[3, 4]\n": false, "[a-c]\n": false, "[1] x\n": false,
	} {
		if _, err := testLimits.ReadLines("list", strings.NewReader(text)); (err != nil) != refused {
			t.Errorf("%q: %v", text, err)
		}
	}
}
