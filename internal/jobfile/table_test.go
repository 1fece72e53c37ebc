package jobfile

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/client"
)

func TestStepConfirmsAHeaderByNamingAColumn(t *testing.T) {
	for fields, want := range map[string]string{
		"command: [sh, -c, 'echo $HOLDFAST_ROW_THE_LAND']": "<nil>",
		"command: [sh, -c, 'echo $HOLDFAST_ROW_2025']":     "<nil>",
		"key: the land":                                  "<nil>",
		"each_input: ['maps/{the land}.png']":            "<nil>",
		"partners: {p: {from: a, match: {k: the_land}}}": "<nil>",
		"header_line: 1":                                 "<nil>",
		"columns: [a, b, c]":                             "<nil>",

		"command: [./script]":                       "looks like data",
		"command: [sh, -c, 'echo $HOLDFAST_ROW_1']": "looks like data",
		"each_input: ['maps/{}']":                   "looks like data",
		"columns: [a b, A-B, c]":                    "would both be",
	} {
		file, err := Decode("job.yaml", []byte("steps:\n- {each_row: list, "+fields+"}"))
		if err != nil {
			t.Fatal(err)
		}
		o, err := file.Steps[0].TableOptions()
		if err == nil {
			_, err = o.Parse("list", []byte("The Land,2025,1\nx,5,6\n"))
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", fields, err, want)
		}
	}
}

func TestSingleJSONValuesAreLines(t *testing.T) {
	items, err := RowItems("list", []byte(`["ant", "bee"]`))
	if err != nil || len(items) != 2 || items[1].Line != "bee" || items[1].Values != nil {
		t.Fatalf("%+v, %v", items, err)
	}
	step := client.StepSpec{Items: items}
	step.Command = []string{"sh", "-c", "echo $HOLDFAST_ROW_NAME"}
	if err := CheckRowVariables(&step); !strings.Contains(fmt.Sprint(err), "have no columns") {
		t.Errorf("without a key: %v", err)
	}
	step.Key = client.Key{"name"}
	if err := CheckRowVariables(&step); err != nil {
		t.Errorf("with a key: %v", err)
	}
}
