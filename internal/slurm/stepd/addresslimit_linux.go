package stepd

import (
	"os"
	"slices"
	"strings"

	"holdfast/internal/shell"

	"golang.org/x/sys/unix"
)

// Go's runtime reserves about a gigabyte of addresses before any of this package runs, and crashes
// if ulimit -v forbids that. So only a shell in front of Program can deal with the limit.

// addressLimitVariable gives srun the soft limit that its stub has lifted, in bytes.
const addressLimitVariable = "HOLDFAST_ADDRESS_LIMIT"

// leastAddressKiB is a limit under which Program runs.
const leastAddressKiB = "2000000"

// liftAddressLimit is the part of a stub that raises the soft limit to the hard one.
// It sets lifted to the soft limit, if there is one, and cramped if Program cannot run even then.
const liftAddressLimit = `lifted= cramped=
read -rd '' limits </proc/self/limits
if [[ $limits =~ address\ space\ +([0-9]+)\ +([0-9a-z]+) ]]; then
  lifted=${BASH_REMATCH[1]}
  ulimit -Sv hard
  [[ ${BASH_REMATCH[2]} == unlimited ]] || ((BASH_REMATCH[2] >= ` + leastAddressKiB + ` * 1024)) || cramped=1
fi
`

// withAddressLimit gives a task the limit of srun's caller. This process would crash if it took the limit back itself.
func withAddressLimit(command []string, search string) []string {
	bytes := os.Getenv(addressLimitVariable)
	if bytes == "" {
		return command
	}
	if program := shell.FindProgram(command[0], search); isBareScript(program) { // prlimit would choose sh
		command = slices.Concat([]string{"/bin/bash", program}, command[1:])
	}
	return slices.Concat([]string{"/usr/bin/prlimit", "--as=" + bytes + ":", "--"}, command)
}

// isBareScript reports whether a program is a script without #!.
func isBareScript(program string) bool {
	if unix.Access(program, unix.X_OK) != nil {
		return false
	}
	file, err := os.Open(program)
	if err != nil {
		return false
	}
	defer file.Close()
	start := make([]byte, 4)
	_, err = file.Read(start)
	return err == nil && string(start) != "\x7fELF" && !strings.HasPrefix(string(start), "#!")
}
