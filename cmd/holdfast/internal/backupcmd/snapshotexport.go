//go:build linux && !clientonly

package backupcmd

import (
	"io"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/nodecmd"
	"holdfast/internal/sealed"
	"holdfast/internal/units"
	"holdfast/node"
)

func snapshotExportCmd(a *cli.App) *cobra.Command {
	var flags nodecmd.Flags
	c := &cobra.Command{
		Use: "export FILE", Short: "Save an encrypted snapshot from a stopped server's data directory", Args: cli.ExactArgs(1),
		Long: `Save an encrypted snapshot from a stopped server's data directory, to restore it
into a new cluster after quorum is lost for good. It lacks writes that never
reached this server, and may hold a few that were never committed. If several
servers survive, use the export with the latest write.`,
		Example: "  holdfast snapshot export --data /var/lib/holdfast --new-key-file rescue.key rescue.hfsnap",
	}
	c.Flags().StringVar(&flags.Data, "data", node.Defaults().Data, "data directory (HOLDFAST_DATA)")
	c.Flags().StringVar(&flags.Config, "config", "", "configuration file (HOLDFAST_CONFIG; default config.yaml in the data directory)")
	return writesSnapshot(a, c, func(path string, secret sealed.Secret) error {
		cfg, err := nodecmd.Config(a, c.Flags(), &flags)
		if err != nil {
			return err
		}
		r := struct {
			File   string `json:"file"`
			SHA256 string `json:"sha256"`
			*node.Exported
		}{File: path}
		r.SHA256, err = writeSnapshot(path, secret, func(w io.Writer) (err error) {
			r.Exported, err = node.Export(cfg, w)
			return err
		})
		if err != nil {
			return err
		}
		for _, warning := range r.Warnings {
			a.Warn("%s", cli.Clean(warning))
		}
		a.Besides(path)
		a.Warn(stopWorkersAdvice)
		return a.Emit(r, func() { a.Say("exported %s, %s, sealed", path, units.FormatSize(r.Bytes)) })
	})
}
