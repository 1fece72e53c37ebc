// Command holdfast is the one binary: a node of a cluster, and the command
// line of its users and operators.
//
// With the build tag clientonly it is holdfast-client, which has the commands of the macOS and
// Windows builds, except for backup and image builds.
// A file that imports node, sandbox or chaos needs "linux && !clientonly".
//
// main.go lists the commands. Each group of them is a package in internal whose name
// ends in "cmd", and internal/cli has what they all need. What a library could hold is
// in client, node and the top-level internal. Rules that the commands share:
//
//   - stdout carries what was asked for, stderr everything else. --json prints
//     one document, or one per line where there can be many.
//   - Colours, progress and questions are for terminals only.
//   - Text that came from elsewhere is cleaned of control characters before it
//     reaches a terminal, except a task's own output, which is the task's.
//   - No secret is taken from the command line, where other users of the
//     machine could read it, but a join token, which works once. Files that
//     hold secrets are refused when others may read them.
//   - Exit codes are in internal/cli/exit.go and are a contract.
//
// # Adding a command
//
// The groups share the packages cli (connection, output and exit codes), clispec (flags that build a
// task spec) and taskio (following a task). Add a file to the group that fits:
//
//	func WidgetCmd(a *cli.App) *cobra.Command {
//		get := func(ctx context.Context, cl *client.Client, args []string) (*client.Widget, error) {
//			return cl.Widget(ctx, args[0])
//		}
//		return &cobra.Command{
//			Use: "widget NAME", Short: "Show a widget", Args: cli.ExactArgs(1),
//			Example: "  holdfast widget blue",
//			RunE:    cli.CallAndPrint(a, get, func(w *client.Widget) { a.Fields("Name", w.Name) }),
//		}
//	}
//
// Follow these rules:
//
//   - List a top-level command in main.go, and a new package with its imports in house_test.go.
//   - cli.CallAndPrint connects and handles --json. Write to a.Out and a.Err, never to os.Stdout.
//     cli.Usagef and cli.Exit give an error its exit code.
//   - A command that needs Linux gets a cli.LinuxOnly stand-in in its package's platform_other.go. So
//     does one that needs a node's packages: holdfast-client is built with the tag clientonly, so give
//     its file the constraint "linux && !clientonly".
//   - Test its decisions in its package, and the whole command with a script in
//     cmd/holdfast/testdata/node/.
package main
