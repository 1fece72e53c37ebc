package workdir

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func describeTree(t *testing.T, dir string) string {
	var entries []string
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, err := entry.Info()
		switch {
		case err != nil:
			return err
		case entry.IsDir():
			name += fmt.Sprintf("/%o", info.Mode().Perm())
		case entry.Type()&fs.ModeCharDevice != 0:
			name = "-" + name
		}
		entries = append(entries, name)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(entries, " ")
}

func TestClearOutputs(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("a whiteout needs root")
	}
	for name, c := range map[string]struct{ layer, upper, outputs, want string }{
		"unpacked":           {"", "mkdir -p out/d; touch out/a out/d/b outer", "out", "out/755 out/d/755 outer"},
		"in the layer":       {"mkdir -p out/d in; chmod 750 out; touch out/d/b in/a", "", "out/", "out/750 out/d/755 -out/d/b"},
		"in both":            {"touch a", "touch a b", "a b", "-a"},
		"deleted already":    {"mkdir out; touch out/a b", "mknod out c 0 0; mknod b c 0 0", "out b", "-b -out"},
		"a pattern":          {"mkdir d; touch d/a.csv d/b.txt", "touch c.csv", "d/*.csv", "c.csv d/755 -d/a.csv"},
		"a link between":     {"mkdir data; ln -s /work/data out", "mkdir data; touch data/a", "out", "data/755"},
		"a link inside":      {"", "mkdir out in; touch in/a; ln -s ../in out/l", "out", "in/755 in/a out/755"},
		"a link to the host": {"", `ln -s "$LAYER/work" out; ln -s ../layer up`, "out up/work", "out up"},
		"a link to the top":  {"", "touch a; ln -s . out", "out", "would remove every file"},
	} {
		t.Run(name, func(t *testing.T) {
			top := t.TempDir()
			script := fmt.Sprintf("umask 022; mkdir -p layer/work upper; (cd layer/work; touch kept; %s); cd upper; %s", c.layer+"\n", c.upper)
			shell := exec.Command("sh", "-ec", script)
			shell.Dir, shell.Env = top, append(os.Environ(), "LAYER="+top+"/layer")
			if out, err := shell.CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			upper, err := os.OpenRoot(top + "/upper")
			if err != nil {
				t.Fatal(err)
			}
			defer upper.Close()
			layer := describeTree(t, top+"/layer")
			err = ClearOutputs(t.Context(), upper, []string{top + "/layer"}, strings.Fields(c.outputs))
			if got := describeTree(t, top+"/upper"); err == nil && got != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %q, %v, want %q", got, err, c.want)
			}
			if got := describeTree(t, top+"/layer"); got != layer {
				t.Errorf("the shared layer became %q", got)
			}
		})
	}
}
