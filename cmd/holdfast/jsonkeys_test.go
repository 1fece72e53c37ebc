package main

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"holdfast/cmd/holdfast/internal/cli"
)

var snakeCase = regexp.MustCompile(`^[a-z][a-z0-9_]*$`)

// oddKeys are the keys in a JSON value that scripts would have to guess.
func oddKeys(v any) (odd []string) {
	switch v := v.(type) {
	case map[string]any:
		for k, sub := range v {
			if !snakeCase.MatchString(k) {
				odd = append(odd, k)
			}
			if k != "env" { // its keys are the names of variables
				odd = append(odd, oddKeys(sub)...)
			}
		}
	case []any:
		for _, sub := range v {
			odd = append(odd, oddKeys(sub)...)
		}
	}
	return odd
}

// What needs no cluster speaks JSON as the API does.
func TestJSONKeys(t *testing.T) {
	for _, line := range []string{"version", "chaos list", "chaos list --faults", "chaos validate soak"} {
		var out bytes.Buffer
		a := &cli.App{Out: &out, Err: &out, Env: func(string) (string, bool) { return "", false }}
		if code := commands.Run(t.Context(), a, append(strings.Fields(line), "--json")); code != 0 {
			t.Fatalf("%s ended with %d: %s", line, code, out.String())
		}
		var v any
		if err := json.Unmarshal(out.Bytes(), &v); err != nil {
			t.Errorf("%s: %v", line, err)
		}
		if odd := oddKeys(v); odd != nil {
			t.Errorf("%s: keys %v", line, odd)
		}
	}
}
