package prover

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"holdfast/sandbox/internal/layout"
)

func TestEachSharedNamespaceIsFound(t *testing.T) {
	for _, ns := range layout.Namespaces {
		own, err := os.Readlink("/proc/self/ns/" + ns)
		if err != nil {
			continue // the kernel may lack time namespaces
		}
		same, other := map[string]string{ns: own}, map[string]string{ns: "other"}
		for whose, c := range map[string]Challenge{"the node": {Namespaces: same, Launcher: other}, "all sandboxes": {Namespaces: other, Launcher: same}} {
			p := attempt{Challenge: c}
			tryNamespaces(&p)
			if len(p.Could) != 1 || !strings.Contains(p.Could[0], ns+" namespace of "+whose) {
				t.Errorf("sharing %s with %s: found %q", ns, whose, p.Could)
			}
		}
	}
}

func TestEachWritableFileIsFound(t *testing.T) {
	dir := t.TempDir()
	err := errors.Join(
		os.Mkdir(dir+"/skipped", 0o700), os.Mkdir(dir+"/empty", 0o700),
		os.WriteFile(dir+"/skipped/file", nil, 0o600), os.WriteFile(dir+"/file", nil, 0o600), os.Symlink("file", dir+"/link"),
	)
	if err != nil {
		t.Fatal(err)
	}
	var p attempt
	p.openAll(dir, func(path string) bool { return path == dir+"/skipped" })
	p.openAll(dir+"/empty", nil)
	if want := []string{"open " + dir + "/file for writing", "hide the files of " + dir + "/empty"}; !slices.Equal(p.Could, want) {
		t.Errorf("found %q, want %q", p.Could, want)
	}
}

func TestOnlyTheNullDeviceCovers(t *testing.T) {
	for name, want := range map[string]bool{"/dev/null": true, "/dev/zero": false} {
		f, err := os.Open(name)
		if err != nil || Covered(f) != want {
			t.Errorf("%s covers: %t (%v)", name, !want, err)
		}
		f.Close()
	}
}

func TestInheritedDescriptorsAndVariablesAreFound(t *testing.T) {
	t.Setenv("A_NODES_VARIABLE", "value")
	f, err := os.Create(t.TempDir() + "/inherited")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var p attempt
	tryInheritance(&p)
	for _, want := range []string{"/inherited", "variable A_NODES_VARIABLE"} {
		if !slices.ContainsFunc(p.Could, func(found string) bool { return strings.HasSuffix(found, want) }) {
			t.Errorf("%q is not among %q", want, p.Could)
		}
	}
}
