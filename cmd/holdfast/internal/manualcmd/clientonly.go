//go:build clientonly

package manualcmd

import (
	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

// ManualCmd is left out of holdfast-client, because its Markdown library would slow every start.
func ManualCmd(*cli.App) *cobra.Command {
	c := cli.LinuxOnly("manual")
	c.Hidden = true
	return c
}
