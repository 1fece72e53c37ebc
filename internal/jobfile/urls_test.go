package jobfile

import (
	"slices"
	"strings"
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

func TestTemplateSaysWhereItsURLEnds(t *testing.T) {
	const url = "https://host/a?r=1:2"
	for template, want := range map[string]client.Input{
		"{url}":                               {URL: url},
		"{url}:ref.fa":                        {URL: url, Name: "ref.fa"},
		"{url}:{id}.fa#sha256={sum}":          {URL: url + "#sha256=12", Name: "a.fa"},
		"{url}#sha256={sum}:{id}.fa":          {URL: url + "#sha256=12", Name: "a.fa"},
		"https://host/{id}:{id}#sha256={sum}": {URL: "https://host/a#sha256=12", Name: "a"},
		"https://host/x?id={id}#:{id}":        {URL: "https://host/x?id=a", Name: "a"},
		"https://host/{id}?region=chr1:{sum}": {},
		"https://host/x?id={id}:{id}.fa":      {URL: "https://host/x?id=a", Name: "a.fa"},
		"{url}?region=chr1:1-2":               {},
	} {
		items, err := RowItems("sheet", []byte("id,url,sum\na,"+url+",12\n"))
		if err != nil {
			t.Fatal(err)
		}
		err = AddItemInputs(&client.StepSpec{Items: items}, []string{template}, "", false)
		if refused := want.URL == ""; refused != (err != nil) || !refused && items[0].Inputs[0] != want {
			t.Errorf("%s gives %+v: %v", template, items[0].Inputs, err)
		}
	}
}

func TestBracesWithCommasAreAlternatives(t *testing.T) {
	const pattern = "s3://lab/*_{1,2}.fq"
	var step client.StepSpec
	if err := AddItemInputs(&step, []string{pattern}, "", false); err != nil || step.EachObject != pattern {
		t.Errorf("the pattern is %q: %v", step.EachObject, err)
	}
	for _, template := range []string{"s3://lab/{1..3}.fq", "s3://lab/{r1}/a.fq"} {
		if err := AddItemInputs(new(client.StepSpec), []string{template}, "", false); err == nil || !strings.Contains(err.Error(), "{1,2,3}") {
			t.Errorf("%s: %v", template, err)
		}
	}
	step = client.StepSpec{Lines: []string{"a"}}
	if err := AddItemInputs(&step, []string{"s3://lab/{}_{1,2}.fq"}, "", false); err == nil || !strings.Contains(err.Error(), "an input for each") {
		t.Errorf("with lines: %v", err)
	}
}
