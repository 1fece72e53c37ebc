//go:build !linux || clientonly

package chaoscmd

import (
	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

func ChaosCmd(*cli.App) *cobra.Command { return cli.LinuxOnly("chaos") }
func DemoCmd(*cli.App) *cobra.Command  { return cli.LinuxOnly("demo") }
