package cli

import (
	"fmt"
	"os"
)

// DockerAdvice is for people who cannot run a node on their own machine, or prefer not to.
const DockerAdvice = "To run a node in Docker instead, see start/container.md in the manual."

// Sudo returns a shell command that runs this program as root, although sudo resets the PATH.
func Sudo(arguments string) string {
	return fmt.Sprintf(`sudo "$(command -v %q)" %s`, os.Args[0], arguments)
}

// firstNodeAdvice says how a user without a cluster gets one.
func firstNodeAdvice(goos string, uid int) string {
	const existing = "name a cluster with --addr, HOLDFAST_ADDR or 'holdfast config set'"
	switch {
	case goos != "linux":
		return "A node needs Linux. " + DockerAdvice + "\nOr " + existing
	case uid != 0:
		return "'holdfast dev' starts a node, but it and the commands that use it need root. In two terminals, run:\n  " +
			Sudo("dev") + "\n  " + Sudo("run -- echo hello") + "\n" + DockerAdvice + "\nOr " + existing
	}
	return "Start one with 'holdfast dev', or " + existing
}
