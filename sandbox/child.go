package sandbox

import (
	"fmt"
	"os"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/holder"
	"holdfast/sandbox/internal/launcher"
	"holdfast/sandbox/internal/prover"
	"holdfast/sandbox/internal/starter"
	"holdfast/sandbox/internal/sudo"
)

// resetName is argv[0] of the ExecStopPost command in the systemd units.
const resetName = "holdfast-reset-cgroup"

// RunIfChild runs the launcher and does not return, if this process is one.
// Every program and every TestMain that uses this package calls it first.
//
// No flag or variable of a user leads here: a launcher is PID 1 of a pid
// namespace and descriptor 3 is its socket, which only New arranges. Inside the
// sandboxes of Prove, this program is the prover, and in a writable root it is sudo.
func RunIfChild() {
	prover.RunIfStarted()
	sudo.RunIfStarted()
	if len(os.Args) == 1 && os.Args[0] == resetName {
		os.Exit(resetUnit())
	}
	holder.RunIfStarted()
	starter.RunIfStarted()
	launcher.RunIfStarted()
}

func resetUnit() int {
	host, err := cgroup.ReadHost()
	if err == nil {
		err = host.ResetUnit()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, resetName+":", err)
		return 1
	}
	return 0
}
