//go:build !clientonly

// Package manualcmd writes the command reference and the man pages from the
// command tree, for make manual and the packages.
package manualcmd

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

// ManualCmd is hidden, because only builds need it. List it last, so that the whole tree is built.
func ManualCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "manual man|markdown DIR", Short: "Write every command's help as man pages or Markdown",
		Hidden: true, Args: cli.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			format, dir := args[0], args[1]
			if format != "man" && format != "markdown" {
				return cli.Usagef("unknown format %q: use man or markdown", format)
			}
			if err := os.MkdirAll(dir, 0o755); err != nil {
				return fmt.Errorf("create the directory for the pages: %w", err)
			}
			if format == "man" {
				return writeManPages(c.Root(), a.Version, dir)
			}
			return writeMarkdown(c.Root(), dir)
		},
	}
}

// visit calls f for a command and for each below it that help lists.
func visit(c *cobra.Command, f func(*cobra.Command)) {
	f(c)
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			visit(sub, f)
		}
	}
}
