package protocol

import (
	"errors"
	"os"
	"strings"
	"testing"
)

func TestWhichRootsAreValid(t *testing.T) {
	top, err := os.MkdirTemp("/var/tmp", "holdfast-") // every user can reach it
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(top)
	for _, dir := range []string{"", "/a", "/a/usr", "/b", "/b/bin", "/c", "/closed", "/closed/d", "/closed/d/usr"} {
		err = errors.Join(err, os.MkdirAll(top+dir, 0o755), os.Chmod(top+dir, 0o755))
	}
	if err := errors.Join(err, os.Chmod(top+"/closed", 0o754), os.WriteFile(top+"/c/usr", nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	for root, want := range map[string]string{
		"": "", top + "/a": "", top + "/b": "",
		"/": "absolute path", "a": "absolute path", top + "/a/": "absolute path",
		top + "/c": "neither usr nor bin", top + "/c/usr": "not a directory", top + "/closed/d": "chmod o+x",
	} {
		err := Class{Root: root}.Validate()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", root, err, want)
		}
	}
}
