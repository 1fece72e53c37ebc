package jobfile

import (
	"slices"
	"testing"

	"holdfast/client"
)

func TestItemInputsMayBeURLs(t *testing.T) {
	items, err := RowItems("sheet", []byte("id,reads\na,s3://lab/10:00.fq\nb,\n"))
	if err != nil {
		t.Fatal(err)
	}
	step := client.StepSpec{Items: items}
	if err := AddItemInputs(&step, []string{"{reads}", "https://host:8443/{id}.txt:{id}"}, "", true); err != nil {
		t.Fatal(err)
	}
	want := [][]client.Input{
		{{URL: "s3://lab/10:00.fq"}, {URL: "https://host:8443/a.txt", Name: "a"}},
		{{URL: "https://host:8443/b.txt", Name: "b"}},
	}
	for i, item := range step.Items {
		if !slices.Equal(item.Inputs, want[i]) {
			t.Errorf("row %d has %+v", i+1, item.Inputs)
		}
	}

	step = client.StepSpec{}
	if err := AddItemInputs(&step, []string{"s3://lab/*.fq:in"}, "", false); err != nil || step.EachObject != "s3://lab/*.fq:in" {
		t.Errorf("a pattern gives %q: %v", step.EachObject, err)
	}
}
