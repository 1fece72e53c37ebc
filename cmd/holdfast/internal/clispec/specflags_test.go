package clispec

import (
	"bytes"
	"testing"

	"github.com/google/go-cmp/cmp"

	"holdfast/client"
)

func TestParseMount(t *testing.T) {
	for in, want := range map[string]client.Mount{
		"/a":       {Source: "/a"},
		"/a:ro":    {Source: "/a"},
		"/a:rw":    {Source: "/a", Writable: true},
		"/a:/b":    {Source: "/a", Target: "/b"},
		"/a:/b:rw": {Source: "/a", Target: "/b", Writable: true},
		"/a/":      {Source: "/a"},
		"/a/:/b/":  {Source: "/a", Target: "/b"},
		"/:/b":     {Source: "/", Target: "/b"},
	} {
		if got, err := parseMount(in); err != nil || got != want {
			t.Errorf("%s: %+v, %v", in, got, err)
		}
	}
	for _, in := range []string{"", "a", "/a:b", "/a:/b:/c", "/a:/b:rx", ":/b", "/a:"} {
		if got, err := parseMount(in); err == nil {
			t.Errorf("%q was taken as %+v", in, got)
		}
	}
}

func TestParseConstraint(t *testing.T) {
	for in, want := range map[string]client.Constraint{
		"zone=a":    {Key: "zone", Op: "in", Values: []string{"a"}},
		"zone=a,b":  {Key: "zone", Op: "in", Values: []string{"a", "b"}},
		"zone!=a,b": {Key: "zone", Op: "not_in", Values: []string{"a", "b"}},
		"zone==a":   {Key: "zone", Op: "in", Values: []string{"a"}},
		"z == a, b": {Key: "z", Op: "in", Values: []string{"a", "b"}},
		"gpu":       {Key: "gpu", Op: "exists"},
		"!gpu":      {Key: "gpu", Op: "not_exists"},
	} {
		if got, err := parseConstraint(in); err != nil || cmp.Diff(got, want) != "" {
			t.Errorf("%s: %+v, %v", in, got, err)
		}
	}
	for _, in := range []string{"", "=a", "!", "zone=", "zone==", "!=a"} {
		if got, err := parseConstraint(in); err == nil {
			t.Errorf("%q was taken as %+v", in, got)
		}
	}
}

func TestParseSize(t *testing.T) {
	for in, want := range map[string]int64{
		"": 0, "1": 1, "100B": 100, "1KiB": 1024, "1k": 1024, "1.5GiB": 3 << 29, "2M": 2 << 20, "3MB": 3e6, "1 GiB": 1 << 30,
		"-1": -1, "0": -1, "x": -1, "GiB": -1, "1e30": -1, "NaN": -1, "9999999TiB": -1,
	} {
		got, err := ParseSize(in)
		if want < 0 && err == nil || want >= 0 && (err != nil || got != want) {
			t.Errorf("%q: %d, %v; want %d", in, got, err, want)
		}
	}
}

func FuzzSpecs(f *testing.F) {
	f.Add([]byte(`{"command":["true"]}`), false)
	f.Add([]byte(`[{"command":["true"]},{"command":["false"]}]`), false)
	f.Add([]byte("command: [true]\n---\n- command: [a]\n"), true)
	f.Fuzz(func(t *testing.T, in []byte, isYAML bool) {
		name := "x"
		if isYAML {
			name = "x.yaml"
		}
		next := readSpecs(name, bytes.NewReader(in))
		for range len(in) + 2 {
			if _, err := next(); err != nil {
				return
			}
		}
		t.Fatal("more specs than bytes")
	})
}
