//go:build !linux || clientonly

package backupcmd

import (
	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

func snapshotExportCmd(*cli.App) *cobra.Command { return cli.LinuxOnly("export") }
