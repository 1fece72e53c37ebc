package workdir

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"holdfast/fsm"
)

// placedKeyTable returns a working directory with the table of an earlier step, which a new one then replaces.
func placedKeyTable(t *testing.T, text []byte) (*keyTable, *os.Root) {
	work, err := os.OpenRoot(t.TempDir())
	annex, annexErr := os.OpenRoot(t.TempDir())
	if err := errors.Join(err, annexErr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = errors.Join(work.Close(), annex.Close()) })
	table := plainKeyTable(annex)
	err = work.WriteFile(keyTableName, []byte("earlier"), 0o644)
	for _, in := range KeyTable(text) {
		resolved, resolveErr := resolve(t.Context(), nil, nil, in)
		err = errors.Join(err, resolveErr, table.addPiece(resolved))
	}
	if err := errors.Join(err, table.link(work)); err != nil {
		t.Fatal(err)
	}
	return table, work
}

func TestALongKeyTableArrivesWhole(t *testing.T) {
	want := bytes.Repeat([]byte("a/b\tb\n"), pieceBytes/2)
	table, work := placedKeyTable(t, want)
	if got, err := table.dir.ReadFile(keyTableName); !bytes.Equal(got, want) {
		t.Errorf("%d of %d bytes, %v", len(got), len(want), err)
	}
	if target, err := work.Readlink(keyTableName); target != keyTableTarget {
		t.Errorf("the working directory has %q, %v", target, err)
	}
}

func TestTheKeyTableIsAnOutputOnlyOnRequest(t *testing.T) {
	for _, c := range []struct{ output, name, want string }{
		{"*", keyTableName, ""},
		{keyTableName, keyTableName, "table"},
		{"keys.tsv", "keys.tsv", "table"},
		{"*", "out/keys.tsv", "table"},
		{".", "out/keys.tsv", "table"},
	} {
		table, work := placedKeyTable(t, []byte("table"))
		if err := errors.Join(work.Mkdir("out", 0o755), work.Rename(keyTableName, c.name)); err != nil {
			t.Fatal(err)
		}
		table.replaceLinks(work, &fsm.Spec{Outputs: []string{c.output}, Element: &fsm.JobElement{HasSources: true}})
		_, err := work.Lstat(c.name)
		if got, _ := work.ReadFile(c.name); string(got) != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

func TestArchivedLinkToTheKeyTableIsNamed(t *testing.T) {
	for script, warns := range map[string]bool{
		"tar cf out/x.tar --exclude out .":                                       true,
		"tar czf out/x.tgz .holdfast-keys":                                       true,
		"truncate -s 9M a; tar cf out/x.tar --no-recursion . a .holdfast-keys":   true,
		"truncate -s 9M a; tar czf out/x.tgz --no-recursion . a":                 false,
		"touch out/x.tar.xz":                                                     false,
		"ls -la >out/list":                                                       false,
		"truncate -s 9M a; tar cf out/x.tar a":                                   false,
		"touch a; tar czf out/x.tar.gz --exclude out --exclude .holdfast-keys .": false,
	} {
		table, work := placedKeyTable(t, []byte("table"))
		command := exec.CommandContext(t.Context(), "sh", "-ec", "mkdir out; "+script)
		command.Dir = work.Name()
		if out, err := command.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
		warning := table.replaceLinks(work, &fsm.Spec{Outputs: []string{"out"}, Element: &fsm.JobElement{HasSources: true}})
		if (warning != "") != warns || strings.Contains(warning, "out/x.") != warns {
			t.Errorf("%s: %q", script, warning)
		}
	}
}
