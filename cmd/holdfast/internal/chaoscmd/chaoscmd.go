//go:build linux && !clientonly

package chaoscmd

import (
	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

const chaosExitHelp = `Exit codes:
  0    every promise and bound held
  1    a promise was broken
  2    a bound was broken, or a usage error
  3    it could not run
  4    inconclusive: a fault had no effect, there were too few operations, or a
       checker ran out of time
  5    halted
  6    recovery was not verified`

func ChaosCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "chaos",
		Short: "Inject faults into a cluster and check its guarantees",
		Long: `Inject faults into a cluster and check its guarantees.

A scenario defines a fault schedule and the bounds to check. 'chaos run' starts
a disposable local cluster, puts it under load, injects and heals the faults,
and checks the recorded history. Nothing outside that cluster is affected.

` + chaosExitHelp,
		Example: "  holdfast chaos doctor\n  holdfast chaos list\n  holdfast chaos run leader-kill",
		Args:    cobra.ArbitraryArgs,
		RunE:    cli.Group,
	}
	c.AddCommand(chaosRunCmd(a), chaosListCmd(a), chaosValidateCmd(a), chaosCheckCmd(a), chaosShrinkCmd(a), chaosDoctorCmd(a), chaosHaltCmd(a),
		chaosKeyCmd(a), chaosGuardCmd(a), chaosGamedayCmd(a),
		chaosSimCmd(a), chaosReplayCmd(a), chaosSelftestCmd(a))
	return c
}
