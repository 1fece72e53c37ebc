package textfile

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// repeater repeats a text without end, and counts what is read.
type repeater struct {
	text string
	read int
}

func (r *repeater) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = r.text[(r.read+i)%len(r.text)]
	}
	r.read += len(p)
	return len(p), nil
}

var testLimits = Limits{Bytes: 16 << 20, Rows: 20_000, RowBytes: 4000, Columns: 10}

func TestOversizedInputIsRefusedWhileRead(t *testing.T) {
	table := func(r io.Reader) error { _, err := TableOptions{}.Read("t", r, testLimits); return err }
	lines := func(r io.Reader) error { _, err := testLimits.ReadLines("t", r); return err }
	items := func(r io.Reader) error { _, err := testLimits.ReadNullSeparated("t", r); return err }
	for _, c := range []struct {
		read                  func(io.Reader) error
		start, repeated, want string
		within                int
	}{
		{table, "a,b\n", "x,1\n", "t: it has more than 20000 rows", 3 << 20},
		{table, "a,b\n", "x", "a line or row has more than", 3 << 20},
		{table, "a,b\n\"", "x\n", "a line or row has more than", 3 << 20},
		{table, "a,b\n", "x," + strings.Repeat("y", 4000) + "\n", "t line 2: the row has more than 4000 bytes", 3 << 20},
		{table, "", strings.Repeat("x,", 10) + "y\n", "it has 11 columns", 3 << 20},
		{table, "a,b\n", "x," + strings.Repeat("y", 2000) + "\n", "t: more than 16777216 bytes", 18 << 20},
		{table, "", "\xff\n", "CSV UTF-8", 3 << 20},
		{table, "[", `"x",`, "t: it has more than 20000 items", 3 << 20},
		{table, "", "{\"a\": 1}\n", "t: it has more than 20000 items", 3 << 20},
		{table, `["`, "x", "a line or row has more than", 5 << 20},
		{table, "[1, x", "x", "t: more than 16777216 bytes", 18 << 20},
		{lines, "", "x\n", "more than 20000 items", 3 << 20},
		{lines, "", "x", "a line or row has more than", 3 << 20},
		{items, "", "x\x00", "more than 20000 items", 3 << 20},
	} {
		source := &repeater{text: c.repeated}
		err := c.read(io.MultiReader(strings.NewReader(c.start), io.LimitReader(source, 32<<20)))
		if !strings.Contains(fmt.Sprint(err), c.want) || source.read > c.within {
			t.Errorf("%.20q: %.200v after %d bytes, want %q", c.repeated, err, source.read, c.want)
		}
	}
}

func TestLargeInputWithinItsLimitsIsRead(t *testing.T) {
	row := "x;\"two\r\n" + strings.Repeat("y", 60) + "\"\r\n;\r\n"
	text := "# made by a program\r\nid;note\r\n" + strings.Repeat(row, testLimits.Rows)
	name := filepath.Join(t.TempDir(), "t.csv")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for _, r := range []io.Reader{file, strings.NewReader(text)} {
		if table, err := (TableOptions{}).Read("t", r, testLimits); err != nil || len(table.Rows) != testLimits.Rows {
			t.Errorf("%T: %v", r, err)
		}
	}
	if _, err := (TableOptions{}).Read("t", strings.NewReader(text+row), testLimits); err == nil {
		t.Error("one more row was read")
	}
	array := "[" + strings.Repeat(`{"note": "`+strings.Repeat("y", 60)+`"},`, testLimits.Rows-1) + "{}]"
	if table, err := (TableOptions{}).Read("t", strings.NewReader(array), testLimits); err != nil || len(table.Rows) != testLimits.Rows {
		t.Errorf("a JSON array in one line: %v", err)
	}
	list := strings.Repeat(strings.Repeat("y", 60)+"\n\n", testLimits.Rows)
	if got, err := testLimits.ReadLines("t", strings.NewReader(list)); err != nil || string(got) != list {
		t.Errorf("%d bytes of lines: %v", len(got), err)
	}
}
