//go:build linux && !clientonly

package nodecmd

import (
	"errors"
	"os"
	"slices"
	"testing"
)

// The Python of a virtual environment is a link, on which no mount can be placed.
func TestDeviceProgramIsMountedOnlyOutsideItsMounts(t *testing.T) {
	venv := t.TempDir() + "/venv"
	inside, beside := venv+"/python", venv+"-tool"
	if err := errors.Join(os.Mkdir(venv, 0o755), os.WriteFile(beside, nil, 0o755), os.Symlink(beside, inside)); err != nil {
		t.Fatal(err)
	}
	for command, want := range map[string][]string{inside: {venv}, beside: {venv, beside}, "/bin/sh": {venv}} {
		program, err := deviceProgram([]string{command}, []string{venv})
		var targets []string
		for _, m := range program.Mounts {
			targets = append(targets, m.Target)
		}
		if err != nil || !slices.Equal(targets, want) {
			t.Errorf("%s gets the mounts %q (%v), want %q", command, targets, err, want)
		}
	}
}
