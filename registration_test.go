package holdfast_test

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// registrable matches the declaration of a holder of blobs, or of a source of inputs.
var registrable = regexp.MustCompile(`(?m)^(?:func ([A-Z]\w*)\(\w+ (?:fsm\.View|\*fsm\.Spec), \w+ \*blobs\.Refs\) |var ([A-Z]\w*) = workdir\.InputSource)`)

// A holder that is not registered compiles, and its blobs are collected.
func TestHoldersAndInputSourcesAreRegistered(t *testing.T) {
	list, err := os.ReadFile("node/features.go")
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	eachGoFile(t, func(path string, text []byte) {
		if !strings.HasPrefix(path, nodePackages) {
			return
		}
		for _, match := range registrable.FindAllStringSubmatch(string(text), -1) {
			found++
			name := filepath.Base(filepath.Dir(path)) + "." + match[1] + match[2]
			if !bytes.Contains(list, []byte("("+name+")")) {
				t.Errorf("%s is not registered in node/features.go", name)
			}
		}
	})
	if found == 0 {
		t.Error("the pattern matches no declaration")
	}
}
