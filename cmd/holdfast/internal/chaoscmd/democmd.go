//go:build linux && !clientonly

package chaoscmd

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"holdfast/chaos/demo"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/nodecmd"
)

func DemoCmd(a *cli.App) *cobra.Command {
	var source string
	var verbose bool
	c := &cobra.Command{
		Use:   "demo",
		Short: "Run a workload on a local cluster while killing its leader",
		Long: `Start a three-node cluster of this binary on loopback and upload the Go standard
library, or generated packages if Go is not installed. Run one job, with a
sandboxed task per package and a step that sums their outputs, and kill the
leader with -9 meanwhile. Check every result against a direct computation while
that node is down, start it again, and remove everything.

Exits with 0 only if every result is right, nothing was lost, nothing took
effect twice, and nothing is left behind. It needs root, and exits with 7 on a
host that cannot run tasks.`,
		Example: "  holdfast demo\n  holdfast demo --source /usr/lib/go/src",
		Args:    cli.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := nodecmd.CheckDemoHost(c.Context(), a); err != nil {
				return err
			}
			binary, err := os.Executable()
			if err != nil {
				return fmt.Errorf("find this binary: %w", err)
			}
			if source != "" {
				if source, err = filepath.EvalSymlinks(source); err != nil { // the search for packages does not follow symlinks
					return fmt.Errorf("--source: %w", err)
				}
			}
			opt := demo.Options{Binary: binary, Source: source, Out: a.Err, Terminal: a.ErrTTY}
			if verbose {
				opt.Log = a.Err
			}
			v, err := demo.Run(c.Context(), opt)
			if err != nil {
				return err
			}
			for _, w := range v.Wrong {
				fmt.Fprintln(a.Err, w)
			}
			if err := a.Emit(v, func() { fmt.Fprintln(a.Out, v) }); err != nil {
				return err
			}
			return v.Err()
		},
	}
	f := c.Flags()
	f.StringVar(&source, "source", "", "directory of packages (default Go's standard library, or generated ones)")
	f.BoolVarP(&verbose, "verbose", "v", false, "show the nodes' logs")
	return c
}
