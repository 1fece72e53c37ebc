package workdir

import (
	"errors"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/fsm"
)

func TestCopiedLinkToTheKeyTableIsNoticed(t *testing.T) {
	var mount unix.Statfs_t
	if err := unix.Statfs(t.TempDir(), &mount); err != nil || mount.Flags&unix.ST_NOATIME != 0 {
		t.Skip("unlike a volume, the temporary directory records no access times")
	}
	for script, warns := range map[string]bool{
		"tar c . | wc":               true,
		"cp -r . ../copy":            true,
		"tar ch . | wc":              false,
		"cp -rL . ../copy":           false,
		"cat .holdfast-keys":         false,
		"find . -type f; ls -l; du":  false,
		"rm .holdfast-keys":          false,
		"rm .hold*; >.holdfast-keys": false,
	} {
		for _, outputs := range [][]string{nil, {"."}} {
			table, work := placedKeyTable(t, []byte("table"))
			onHost := filepath.Join(table.dir.Name(), filepath.Base(keyTableTarget))
			if err := errors.Join(work.Remove(keyTableName), work.Symlink(onHost, keyTableName), markLinkUnused(work, keyTableName)); err != nil {
				t.Fatal(err)
			}
			command := exec.CommandContext(t.Context(), "sh", "-ec", "rm -rf ../copy; "+script)
			command.Dir = work.Name()
			if out, err := command.CombinedOutput(); err != nil {
				t.Fatalf("%s: %v: %s", script, err, out)
			}
			warning := table.replaceLinks(work, &fsm.Spec{Outputs: outputs, Element: &fsm.JobElement{HasSources: true}})
			if (warning != "") != warns {
				t.Errorf("%s with the outputs %q: %q", script, outputs, warning)
			}
		}
	}
}

func TestResolvedKeyTableKeepsItsName(t *testing.T) {
	table, _ := placedKeyTable(t, []byte("table"))
	resolved, err := filepath.EvalSymlinks(filepath.Join(table.dir.Name(), filepath.Base(keyTableTarget)))
	if filepath.Base(resolved) != keyTableName {
		t.Errorf("the link resolves to %q, %v", resolved, err)
	}
}
