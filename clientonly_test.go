package holdfast_test

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// holdfast-client starts quickly only while it initializes none of a node's packages.
func TestSmallClientImportsNoNode(t *testing.T) {
	imports := func(tags string) (heavy []string) {
		list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-tags", tags, "./cmd/holdfast")
		list.Env = append(os.Environ(), "GOOS=linux", "CGO_ENABLED=0")
		out, err := list.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		for _, name := range strings.Fields(string(out)) {
			own, ours := strings.CutPrefix(name, module+"/")
			top, _, _ := strings.Cut(own, "/")
			ofNode := top != "client" && top != "cmd" && own != "sandbox/supervisor"
			slowToStart := own == "client/bucket" || own == "client/imagebuild/dockerfile"
			if ours && (ofNode || slowToStart) {
				heavy = append(heavy, own)
			}
		}
		return heavy
	}
	if heavy := imports("clientonly"); len(heavy) > 0 {
		t.Errorf("holdfast-client imports %s: give the files that need them the constraint 'linux && !clientonly', and a stand-in in platform_other.go", heavy)
	}
	whole := imports("")
	for _, name := range []string{"node", "fsm", "sandbox"} {
		if !slices.Contains(whole, name) {
			t.Errorf("the test does not see that the whole binary imports %s", name)
		}
	}
}
