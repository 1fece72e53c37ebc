package sandbox

import (
	"os"
	"testing"

	"holdfast/sandbox/internal/layout"
)

func TestTaskGetsItsAnnexAndInputFile(t *testing.T) {
	r := testRuntime(t, 0)
	v, top := smallVolume(t, 1<<20)
	_, err := v.Annex()
	mustDo(t, err)
	writeTree(t, top, map[string]string{"annex/log": "old\n", "files/input": "from the file\n"})
	spec := shell("cat >>" + AnnexDir + "/log")
	spec.Volume = v
	spec.StdinFile, err = v.Root().Open("input")
	mustDo(t, err)
	defer spec.StdinFile.Close()
	wantExit(t, runSpec(t, r, spec), 0)
	annex, err := v.Annex()
	mustDo(t, err)
	if text, err := annex.ReadFile("log"); string(text) != "old\nfrom the file\n" {
		t.Errorf("the annex has %q, %v", text, err)
	}
}

func TestWritableRootWithTheNodesPrograms(t *testing.T) {
	r := testRuntime(t, 0)
	image := diskDir(t)
	root, err := os.OpenRoot(image)
	mustDo(t, err)
	defer root.Close()
	mustDo(t, NodeSkeleton().Write(root, "/work"))
	spec := onImage(t, shell("id -un; touch /work/f ~user/f /opt/f; touch /usr/f 2>/dev/null || echo read-only; [ -s "+layout.NodeSudoPath+" ] && echo sudo"), image)
	spec.NodePrograms, spec.User = true, nil
	if o := runSpec(t, r, spec); o.stdout != "user\nread-only\nsudo\n" || o.stderr != "" {
		t.Error(o)
	}
}
