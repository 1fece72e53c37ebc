package events

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestKnownTypesAreTheDocumentedOnes(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/operate/events.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| type | cause |")
	table, _, _ = strings.Cut(table, "\n\n")
	var documented []string
	for _, cell := range regexp.MustCompile(`(?m)^\|[^|]*`).FindAllString(table, -1) {
		documented = append(documented, regexp.MustCompile(`\w+\.\w+`).FindAllString(cell, -1)...)
	}
	if slices.Sort(documented); !slices.Equal(documented, knownTypes) {
		t.Errorf("documented: %v\nknown: %v", documented, knownTypes)
	}
}
