package hostmounts

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/worker"
)

// warnOfUnseen names, in a successful task's result, the file systems that its mounts leave out. Without a
// host account, the task reads and writes the directory under such a mount point, and gets no error.
func warnOfUnseen(a *attempt.Attempt, mounts []mount) {
	unseen := unseenBy(a.Spec.Mounts, mounts)
	if len(unseen) == 0 || a.Spec.Workspace != "" || isCromwellCall(a.Spec.Command) {
		return
	}
	names := fmt.Sprintf("%.200q", unseen[0])
	if more := len(unseen) - 1; more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	warning := "it did not see what the host has mounted at " + names + ": a mount covers one file system, so mount that path too"
	a.OnFinish(func(_ context.Context, exit *worker.Exit) {
		// A message would take the place of a failure's hints.
		succeeded := exit.Reason == fsm.EndExit && exit.Code == 0
		if succeeded && a.Sandbox.Account == nil { // a later hook sets the account
			exit.Message = strings.TrimPrefix(exit.Message+"; "+warning, "; ")
		}
	})
}

// isCromwellCall recognizes the command of holdfast cromwell submit by its $0. Released clients add a task's
// warning to the call's stderr, so failOnStderr would fail a call that has no use for those file systems.
func isCromwellCall(command []string) bool {
	return len(command) > 3 && command[1] == "-c" && command[3] == "cromwell"
}

// unseenBy returns the host's mount points below some grants, except where another grant takes their place.
func unseenBy(grants []fsm.Mount, mounts []mount) []string {
	var points []string
	for _, m := range mounts {
		for _, g := range grants {
			below := m.point != g.Source && blob.Within(m.point, g.Source)
			if below && !isReplaced(g, g.Target+strings.TrimPrefix(m.point, g.Source), grants) {
				points = append(points, m.point)
			}
		}
	}
	slices.Sort(points)
	return slices.Compact(points)
}

// isReplaced reports whether a path of the sandbox is in a grant inside the outer one.
func isReplaced(outer fsm.Mount, path string, grants []fsm.Mount) bool {
	return slices.ContainsFunc(grants, func(g fsm.Mount) bool {
		return len(g.Target) > len(outer.Target) && blob.Within(path, g.Target)
	})
}
