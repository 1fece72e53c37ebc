package client

import (
	"strings"
	"testing"
)

func TestItemsBlobIsInTheOrderOfItsKeys(t *testing.T) {
	step := StepSpec{Key: Key{"Sample", "lane"}}
	for _, row := range []string{"a b,1", " a,2", "a,10"} {
		sample, lane, _ := strings.Cut(row, ",")
		step.Items = append(step.Items, Item{Line: row, Values: map[string]string{"SAMPLE": sample, "LANE": lane}})
	}
	var written strings.Builder
	if err := step.writeItems(&written); err != nil {
		t.Fatal(err)
	}
	rows := strings.Split(written.String(), "\n")
	for i, want := range []string{"a,10", " a,2", "a b,1"} {
		if !strings.Contains(rows[i], `"line":"`+want) {
			t.Errorf("item %d is %s, want %s", i, rows[i], want)
		}
	}
}
