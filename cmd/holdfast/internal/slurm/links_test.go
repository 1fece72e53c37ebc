package slurm

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLinksThatTheJobCannotFollowAreNamed(t *testing.T) {
	top := t.TempDir()
	for _, dir := range []string{"lab/run/own", "data/reference", "private"} {
		if err := os.MkdirAll(filepath.Join(top, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for link, target := range map[string]string{
		"lab/run/absolute": top + "/data/reference", "lab/run/relative": "../../data", "lab/run/indirect": top + "/short/own",
		"lab/run/inside": "own", "lab/run/system": "/usr", "lab/run/unshared": top + "/private", "short": "lab/run",
	} {
		if err := os.Symlink(target, filepath.Join(top, link)); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ path, want string }{
		{"/lab", "absolute -> TOP/data/reference, indirect -> TOP/lab/run/own, relative -> TOP/data;"},
		{"/data", "indirect -> TOP/lab/run/own;"},
	} {
		s, _ := submission("true")
		s.Dir, s.Resolve = top+"/lab/run", filepath.EvalSymlinks
		s.Cluster.Offered = []string{top + "/data", top + "/lab"}
		s.Cluster.Partitions[0].Paths = []string{top + "/lab:rw", top + c.path}
		if _, _, err := s.Job(); err != nil {
			t.Fatal(err)
		}
		if got := strings.ReplaceAll(strings.Join(s.Cautions, "\n"), top, "TOP"); !strings.Contains(got, "run: "+c.want) {
			t.Errorf("with %s: %s", c.path, got)
		}
	}
}
