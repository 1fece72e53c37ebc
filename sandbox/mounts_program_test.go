package sandbox

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
)

// The test runs again in a copy of its binary, which then changes its own file.
func TestSandboxesStartAfterTheProgramChanges(t *testing.T) {
	const changeEnv = "HOLDFAST_PROGRAM_CHANGE"
	changes := map[string]func(name string){
		"upgraded": func(name string) {
			mustDo(t, os.Link(name, name+".previous"), os.WriteFile(name+".new", nil, 0o755), os.Rename(name+".new", name))
		},
		"made private": func(name string) { mustDo(t, os.Chmod(name, 0o700)) },
	}
	if change := changes[os.Getenv(changeEnv)]; change != nil {
		before := testRuntime(t, 0)
		image := writableImage(t, "/usr/bin/id", os.Args[0]) // the latter for its libraries
		change(os.Args[0])
		for _, r := range []*Runtime{before, testRuntime(t, 0)} {
			spec := onImage(t, shell(layout.SudoPath+" /usr/bin/id -u"), image)
			spec.User = &User{1234, 1234}
			wantOutput(t, runSpec(t, r, spec), "0\n")
		}
		_, err := before.Prove(t.Context())
		mustDo(t, err)
		return
	}
	needRoot(t)
	for name := range changes {
		program := filepath.Join(diskDir(t), "program")
		mustDo(t, exec.Command("install", os.Args[0], program).Run())
		cmd := exec.CommandContext(t.Context(), program, "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), changeEnv+"="+name)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}

func TestIsProgram(t *testing.T) {
	needRoot(t)
	copied, err := mountProgramCopy()
	mustDo(t, err)
	defer copied.Close()
	for name, want := range map[string]bool{programPath: true, linux.ProcPath(copied): true, "/bin/sh": false} {
		info, err := os.Stat(name)
		mustDo(t, err)
		if got := IsProgram(info); got != want {
			t.Errorf("IsProgram(%s) = %t", name, got)
		}
	}
}
