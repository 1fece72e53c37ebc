//go:build clientonly

package backupcmd

import (
	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

// BackupCmd is left out of holdfast-client, because its library for buckets would slow every start.
func BackupCmd(*cli.App) *cobra.Command { return cli.LinuxOnly("backup") }
