package snakemake

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/client"
)

func link(t *testing.T, dir string, targets map[string]string) {
	t.Helper()
	for name, target := range targets {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.Symlink(target, file)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOnlyDeclaredPrivateFilesAreSent(t *testing.T) {
	top := t.TempDir()
	dir := filepath.Join(top, "wf")
	write(t, dir, map[string]string{
		"open": "o", "closed/deep/a": "secret", "closed/in": "c", ".env": "secret", ".store/in": "s", ".store/other": "secret",
		"../file": "secret", "../member": "m", "../disk/in": "d", "../disk/other": "secret", "../disk/skipped": "secret",
		".holdfastignore": "data/skipped",
	})
	link(t, dir, map[string]string{
		"inner": "open", "notes": ".env", "stored": ".store/in", "outer": "../file", "data": "../disk",
		"set/member": "../../member", "../disk/back": "../wf", "broken": "absent",
	})
	if err := os.Chmod(filepath.Join(dir, "closed"), 0o700); err != nil {
		t.Fatal(err)
	}
	p, err := prepare(t, dir, `{"input": ["closed/in", "stored", "data/in", "set"], "params": {"key": "secret"}}`, "", client.TaskSpec{})
	if err != nil {
		t.Fatal(err)
	}
	out := outsideDir + top
	want := map[string]string{
		"open": "o", "inner": "open", "closed/deep/a": "withheld", "closed/in": "c", ".env": "withheld", "notes": ".env",
		"stored": ".store/in", ".store/in": "s", ".store/other": "withheld",
		"outer": out + "/file", out + "/file": "withheld", "set/member": out + "/member", out + "/member": "m",
		"data": out + "/disk", out + "/disk/in": "d", out + "/disk/other": "withheld", out + "/disk/back": ".",
		".holdfastignore": "data/skipped", scriptName: "#!/bin/sh\n# properties = {}\n",
	}
	if !maps.Equal(p.files, want) {
		t.Errorf("the task gets %q, want %q", p.files, want)
	}
}

func TestLinksAmongResultsAreCheckedAtTheDestination(t *testing.T) {
	for _, c := range []struct{ stored, target, local, want string }{
		{"0", "1", "out", "result"},
		{"0/link", "../1", "out/link", "result"},
		{"0", ".env", "out", ""},
		{"0/link", "../.env", "out/link", ""},
		{"0", "2/old", "out", ""},
	} {
		dir, stored := t.TempDir(), t.TempDir()
		write(t, dir, map[string]string{".env": "secret", "1": "other", "optional/old": "old"})
		write(t, stored, map[string]string{aliasDir + "/1": "result", aliasDir + "/.env": "decoy"})
		link(t, filepath.Join(stored, aliasDir), map[string]string{c.stored: c.target})
		r := Results{Root: dir, Aliased: true, Files: []Result{{Local: dir + "/out"}, {Local: dir + "/deep/er"}, {Local: dir + "/optional", Optional: true}}}
		root, err := os.OpenRoot(stored)
		if err != nil {
			t.Fatal(err)
		}
		err = r.Deliver(root, true, func(from *os.Root, name, dir string) error {
			return os.Rename(filepath.Join(from.Name(), name), filepath.Join(dir, name))
		})
		root.Close()
		got, _ := os.ReadFile(filepath.Join(dir, c.local))
		if string(got) != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s -> %s: got %q and %v, want %q", c.stored, c.target, got, err, c.want)
		}
	}
}

func TestDifferenceShowsBothSides(t *testing.T) {
	r := Results{Plan: map[string]string{"command of rule a": "echo 5"}}
	got := r.Difference("Building\ncommand of rule a in the task: echo 1\nother in the task: x\n")
	if want := "command of rule a\n  on this machine: echo 5\n  in the task:     echo 1\nIf"; !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := r.Difference("Error in rule a\n"); got != "" {
		t.Errorf("another failure is explained as %q", got)
	}
}
