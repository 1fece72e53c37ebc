package cli

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
)

// DockerAdvice is for people who cannot run a node on their own machine, or prefer not to.
const DockerAdvice = "To run a node in Docker instead, see start/container.md in the manual."

// Sudo returns a shell command that runs this program as root, although sudo resets the PATH.
func Sudo(arguments string) string {
	program := os.Args[0]
	if binary, err := os.Executable(); err == nil && filepath.Base(binary) != filepath.Base(program) {
		program = binary // a link such as sbatch takes other arguments
	}
	if IsClientProgram {
		whole, _ := Program(WholeProgram) // without it, the user must install it first
		program = cmp.Or(whole, WholeProgram)
	}
	return fmt.Sprintf(`sudo "$(command -v %q)" %s`, program, arguments)
}

// firstNodeAdvice says how a user without a cluster gets one.
func firstNodeAdvice(goos string, uid int) string {
	const existing = "name a cluster with --addr, HOLDFAST_ADDR or 'holdfast config set'"
	switch {
	case goos != "linux":
		return "A node needs Linux. " + DockerAdvice + "\nOr " + existing
	case uid != 0:
		return "'holdfast dev' starts a node, which needs root. Run this in another terminal, and then try again:\n  " +
			Sudo("dev --login") + "\n" + DockerAdvice + "\nOr " + existing
	}
	return "Start one with 'holdfast dev', or " + existing
}
