package slurmcmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/slurm/translate"
)

// called returns an invocation with some variables.
func called(t *testing.T, c command, args string, env map[string]string) *invocation {
	t.Helper()
	in := &invocation{command: c, App: &cli.App{}}
	in.Env = func(name string) (string, bool) {
		value, isSet := env[name]
		return value, isSet
	}
	var err error
	if in.given, in.words, err = translate.NewParser(c.options).Parse(strings.Fields(args), c.mixed); err != nil {
		t.Fatal(err)
	}
	return in
}

func TestScriptIsFoundWhereSlurmLooks(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, file := range []string{"both", "one/both", "top", "one/below", "bin/tool", "folder/x", "one/folder"} {
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte("#!/bin/sh\n"+file), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for args, want := range map[string]string{
		"both": "both", "-D . both": "both", "-D one ./both": "both", "-D one both": "one/both", "-D one top": "top",
		"-D one below": "one/below", "-D one folder": "one/folder", "tool": "bin/tool", "-D one ./below": "", "absent": "",
	} {
		in := called(t, sbatch(), args, map[string]string{"PATH": "bin"})
		script, _, err := in.readScript()
		got := ""
		if err == nil {
			got = strings.TrimPrefix(script.Text, "#!/bin/sh\n")
		}
		if got != want {
			t.Errorf("%s reads %q, want %q: %v", args, got, want, err)
		}
	}
}
