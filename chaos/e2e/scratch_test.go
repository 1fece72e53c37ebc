package e2e

import (
	"os"
	"path"
	"sync"
	"testing"
)

// scratchRoots maps the name of a running test to the parent of its scratch directories.
var scratchRoots sync.Map

// scratch returns a new directory with a short path, because a Unix socket's path has
// at most 108 bytes.
//
// All of a test's directories, and those of its subtests, are removed by one cleanup
// that the first call registers. start calls scratch before it starts a cluster, so
// every cluster has stopped by then, in whatever order a test asks for the two.
func scratch(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp(scratchRoot(t), "")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func scratchRoot(t *testing.T) string {
	t.Helper()
	for name := t.Name(); name != "."; name = path.Dir(name) {
		if root, ok := scratchRoots.Load(name); ok {
			return root.(string)
		}
	}
	root, err := os.MkdirTemp("", "hf")
	if err != nil {
		t.Fatal(err)
	}
	scratchRoots.Store(t.Name(), root)
	t.Cleanup(func() {
		scratchRoots.Delete(t.Name())
		if err := os.RemoveAll(root); err != nil {
			t.Error(err)
		}
	})
	// A test may open one of its directories to other users.
	if err := os.Chmod(root, 0o755); err != nil {
		t.Fatal(err)
	}
	return root
}

func TestScratchOutlastsClusters(t *testing.T) {
	var late []string
	t.Run("test", func(t *testing.T) {
		scratch(t)
		t.Cleanup(func() { // where start stops its cluster
			for _, dir := range late {
				if _, err := os.Stat(dir); err != nil {
					t.Errorf("removed while the cluster runs: %v", err)
				}
			}
		})
		late = append(late, scratch(t))
		t.Run("subtest", func(t *testing.T) { late = append(late, scratch(t)) })
	})
	for _, dir := range late {
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("%s outlasts its test", dir)
		}
	}
}
