package jobfile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/internal/textfile"
)

func TestColumnsBecomeVariables(t *testing.T) {
	items, err := RowItems("t.csv", []byte(",Sample ID,#reads (1),样本\n0,a,b,c\n"))
	if got := fmt.Sprint(items); err != nil || got != "[{0,a,b,c map[1:0 4:c READS_1:b SAMPLE_ID:a] []}]" {
		t.Errorf("%s, %v", got, err)
	}
	step := client.StepSpec{Items: items}
	step.Command = []string{"sh", "-c", "echo ${HOLDFAST_ROW_SAMPLE_ID} $HOLDFAST_ROW_sample"}
	if err := CheckRowVariables(&step); err == nil || !strings.Contains(err.Error(), "uses HOLDFAST_ROW_sample,") {
		t.Errorf("an unknown column: %v", err)
	}
	if _, err := RowItems("t.csv", []byte("a b,A-B\n1,2\n")); err == nil || !strings.Contains(err.Error(), "both be HOLDFAST_ROW_A_B") {
		t.Errorf("two columns of one name: %v", err)
	}
}

func TestItemInputs(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a.fq", "{id}:x"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	values := map[string]string{"ID": "a", "READS": "./a.fq", "ABSOLUTE": filepath.Join(dir, "a.fq"), "NONE": "", "ODD": "{id}:x"}
	for template, want := range map[string]string{
		"{reads}":         `[./a.fq as "a.fq"]`,
		"{id}.fq:in/{ID}": `[a.fq as "in/a"]`,
		"{absolute}":      `a.fq as ""]`,
		"{odd}":           `[{id}:x as "{id}:x"]`, // a value is never a template
		"{none}":          `[]`,
		"./{none}":        "{none} is empty",
		"{id}.fq:{none}":  "{none} is empty",
		"{id}.bam":        "item 1",
		"{other}":         "not a column: use {absolute}, {id},",
		"{}":              "not a column",
		"a.fq":            "has no {}",
	} {
		step := client.StepSpec{Items: []client.Item{{Values: values}}}
		err := AddItemInputs(&step, []string{template}, dir, false)
		inputs := []string{}
		for _, in := range step.Items[0].Inputs {
			inputs = append(inputs, fmt.Sprintf("%s as %q", in.Path, in.Name))
		}
		got := fmt.Sprint(inputs)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", template, got, want)
		}
	}
}

func TestLimitsSpeakOfTheFile(t *testing.T) {
	if _, err := RowItems("t.csv", []byte("a\nb\n"+strings.Repeat("x", maxRowBytes+1))); !strings.Contains(fmt.Sprint(err), "t.csv line 3: the row has 16385 bytes") {
		t.Errorf("a long row: %v", err)
	}
	if _, err := TableItems("t.csv", &textfile.Table{Rows: make([]textfile.Row, maxRows+1)}); !strings.Contains(fmt.Sprint(err), "t.csv has 1000001 rows") {
		t.Errorf("many rows: %v", err)
	}
}
