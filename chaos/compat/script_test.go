package compat

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"
)

// script is a file in testdata, with its directives.
type script struct {
	path    string
	text    string
	passes  []string
	fails   map[string]int // by release: the line of the directive
	entries []string
}

func (s script) name() string { return strings.TrimSuffix(filepath.Base(s.path), ".txtar") }

func parseScript(path string, text []byte) script {
	s := script{path: path, text: string(text), fails: map[string]int{}}
	for i, line := range strings.Split(string(txtar.Parse(text).Comment), "\n") {
		directive, value, _ := strings.Cut(line, ": ")
		switch directive {
		case "# passes":
			s.passes = append(s.passes, strings.Fields(value)...)
		case "# fails":
			for release := range strings.FieldsSeq(value) {
				s.fails[release] = i + 1
			}
		case "# entry":
			s.entries = append(s.entries, plainText(value))
		}
	}
	return s
}

// readScripts leaves out those that are retired.
func readScripts(t *testing.T) []script {
	t.Helper()
	paths, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(paths) == 0 {
		t.Fatalf("found no scripts: %v", err)
	}
	var scripts []script
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		s := parseScript(path, text)
		if _, isRetired := retired[s.name()]; !isRetired {
			scripts = append(scripts, s)
		}
	}
	return scripts
}
