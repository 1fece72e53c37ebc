package slurmcmd

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLinksLeadToTheClientOnlyOnRequest(t *testing.T) {
	installed, dir := t.TempDir(), t.TempDir()
	whole, small := filepath.Join(installed, "holdfast"), filepath.Join(installed, "holdfast-client")
	for _, name := range []string{whole, small} {
		if err := os.WriteFile(name, nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	plain, client := &linker{program: whole, other: small}, &linker{program: small, other: whole, moves: true}
	for i, step := range []struct {
		linker *linker
		want   string
	}{{plain, whole}, {client, small}, {client, small}, {plain, small}} {
		links, err := step.linker.link(dir)
		files, _ := os.ReadDir(dir)
		if err != nil || len(links) != len(commands()) || len(files) != len(links) {
			t.Fatalf("step %d: %d links and %d files: %v", i, len(links), len(files), err)
		}
		for _, link := range links {
			if target, _ := os.Readlink(link); target != step.want {
				t.Errorf("step %d: %s leads to %s", i, link, target)
			}
		}
	}
}

func TestTakenNameChangesNoLink(t *testing.T) {
	dir := t.TempDir()
	whole := filepath.Join(dir, "holdfast")
	for _, name := range []string{whole, filepath.Join(dir, "sinfo")} {
		if err := os.WriteFile(name, nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(whole, filepath.Join(dir, "sbatch")); err != nil {
		t.Fatal(err)
	}
	_, err := (&linker{program: whole + "-client", other: whole, moves: true}).link(dir)
	if target, _ := os.Readlink(filepath.Join(dir, "sbatch")); err == nil || target != whole {
		t.Errorf("sbatch leads to %s: %v", target, err)
	}
}

func TestOnlyLinksToARemovedClientAreReplaced(t *testing.T) {
	installed, elsewhere := t.TempDir(), t.TempDir()
	whole, foreign := filepath.Join(installed, "holdfast"), filepath.Join(elsewhere, "holdfast-client")
	for _, name := range []string{whole, foreign} {
		if err := os.WriteFile(name, nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	unmounted := filepath.Join(elsewhere, "sbatch")
	for before, want := range map[string]string{whole + "-client": whole, foreign: foreign, unmounted: unmounted} {
		link := filepath.Join(t.TempDir(), "sbatch")
		if err := os.Symlink(before, link); err != nil {
			t.Fatal(err)
		}
		_, err := (&linker{program: whole}).link(filepath.Dir(link))
		if target, _ := os.Readlink(link); target != want || (err == nil) != (want == whole) {
			t.Errorf("the link to %s now leads to %s: %v", before, target, err)
		}
	}
}
