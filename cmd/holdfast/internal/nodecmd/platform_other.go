//go:build !linux || clientonly

package nodecmd

import (
	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

func AuditCmd(*cli.App) *cobra.Command          { return cli.LinuxOnly("audit") }
func ConfigValidateCmd(*cli.App) *cobra.Command { return cli.LinuxOnly("validate") }
func DevCmd(*cli.App) *cobra.Command            { return cli.LinuxOnly("dev") }
func InitCmd(*cli.App) *cobra.Command           { return cli.LinuxOnly("init") }
func JoinCmd(*cli.App) *cobra.Command           { return cli.LinuxOnly("join") }
func LeaveCmd(*cli.App) *cobra.Command          { return cli.LinuxOnly("leave") }
func ReloadCmd(*cli.App) *cobra.Command         { return cli.LinuxOnly("reload") }
func StartCmd(*cli.App) *cobra.Command          { return cli.LinuxOnly("start") }
func sealEnableCmd(*cli.App) *cobra.Command     { return cli.LinuxOnly("enable") }
func sealDisableCmd(*cli.App) *cobra.Command    { return cli.LinuxOnly("disable") }

func DoctorCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "doctor", Short: "Diagnose the cluster's network or a bucket", Args: cobra.ArbitraryArgs, RunE: cli.Group}
	c.AddCommand(doctorBucketCmd(a), cli.LinuxOnly("devices"), doctorNetworkCmd(a), cli.LinuxOnly("sandbox"))
	return c
}

func localSealStatus(_ *cli.App, c *cobra.Command, _ string) error {
	if cli.IsClientProgram {
		return cli.RunWholeProgram(c)
	}
	return cli.Usagef("--data needs Linux; omit it to ask the cluster")
}
