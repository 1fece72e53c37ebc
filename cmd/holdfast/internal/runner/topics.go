package runner

import (
	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

// strictTopics lets the commands that cobra adds refuse what does not exist, as the
// others do: "help lst" and "completion bsh" printed help and succeeded.
func strictTopics(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	for _, c := range root.Commands() {
		switch c.Name() {
		case "completion":
			c.Args, c.RunE = cobra.ArbitraryArgs, cli.Group
		case "help":
			c.RunE = func(_ *cobra.Command, args []string) error {
				about, rest, err := root.Find(args)
				if err != nil {
					return cli.Usagef("%w", err)
				}
				if len(rest) > 0 {
					return cli.Group(about, rest)
				}
				about.InitDefaultHelpFlag()
				return about.Help()
			}
		}
	}
}
