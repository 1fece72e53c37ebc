//go:build clientonly

package imagecmd

import (
	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

// holdfast-client leaves out builds, because their libraries would slow every start.

func imageBuildCmd(*cli.App) *cobra.Command { return cli.LinuxOnly("build") }
func imagePruneCmd(*cli.App) *cobra.Command { return cli.LinuxOnly("prune-cache") }
