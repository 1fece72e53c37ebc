package workspacecmd

import (
	"context"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/units"
)

func workspaceFileCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "file", Short: "List, move, remove and watch a workspace's files", Aliases: []string{"files"},
		Long: `These commands need no tools in the workspace. In NAME:PATH, PATH is absolute or
relative to /work, and links are followed as a command there would follow them.
To transfer files, use 'holdfast workspace cp'.`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	var depth int
	var recursive bool
	list := fileCommand(a, "ls NAME:PATH", "List a directory", "dev:src --depth 2",
		func(ctx context.Context, cl *client.Client, workspace, file string, _ []string) (*client.WorkspaceListing, error) {
			if depth < 1 {
				return nil, cli.Usagef("--depth must be at least 1")
			}
			return cl.ListWorkspaceFiles(ctx, workspace, file, depth)
		}, func(l *client.WorkspaceListing) {
			if printEntries(a, l.Entries...); l.Truncated {
				a.Warn("only the first %d entries are shown", len(l.Entries))
			}
		})
	list.Flags().IntVar(&depth, "depth", 1, "levels of directories to list")
	remove := fileCommand(a, "rm NAME:PATH", "Remove a file, link or directory", "dev:build --recursive",
		func(ctx context.Context, cl *client.Client, workspace, file string, _ []string) (copyResult, error) {
			return copyResult{file}, cl.RemoveWorkspaceFile(ctx, workspace, file, recursive)
		}, func(copyResult) {})
	remove.Flags().BoolVarP(&recursive, "recursive", "r", false, "also remove a directory that is not empty")
	c.AddCommand(list, remove, fileWatchCmd(a),
		fileCommand(a, "stat NAME:PATH", "Describe a file, link or directory", "dev:/etc/hosts",
			func(ctx context.Context, cl *client.Client, workspace, file string, _ []string) (*client.WorkspaceEntry, error) {
				return cl.StatWorkspaceFile(ctx, workspace, file)
			}, func(e *client.WorkspaceEntry) { printEntries(a, *e) }),
		fileCommand(a, "mkdir NAME:PATH", "Create a directory and its parents", "dev:data/raw",
			func(ctx context.Context, cl *client.Client, workspace, file string, _ []string) (*client.WorkspaceEntry, error) {
				return cl.MakeWorkspaceDir(ctx, workspace, file)
			}, func(*client.WorkspaceEntry) {}),
		fileCommand(a, "mv NAME:PATH NAME:NEW", "Rename a file or directory, or move it into a NEW that ends in a slash", "dev:notes.txt dev:docs/",
			moveWorkspaceFile, func(*client.WorkspaceEntry) {}),
		&cobra.Command{
			Use: "cat NAME:PATH", Short: "Print a file", Args: cli.ExactArgs(1), Example: "  holdfast workspace file cat dev:/etc/os-release",
			RunE: withWorkspacePath(a, func(ctx context.Context, cl *client.Client, workspace, file string) error {
				content, err := cl.ReadWorkspaceFile(ctx, workspace, file)
				if err != nil {
					return err
				}
				defer content.Close()
				_, err = io.Copy(a.Out, content)
				return err
			}),
		})
	return c
}

func withWorkspacePath(a *cli.App, run func(ctx context.Context, cl *client.Client, workspace, file string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		workspace, file := splitWorkspacePath(args[0])
		if workspace == "" {
			return cli.Usagef("%q is not of the form NAME:PATH, such as dev:src", args[0])
		}
		return a.With(func(cl *client.Client) error { return run(c.Context(), cl, workspace, file) })
	}
}

// fileCommand builds a command whose first argument is NAME:PATH.
func fileCommand[T any](a *cli.App, use, short, example string, call func(ctx context.Context, cl *client.Client, workspace, file string, args []string) (T, error), human func(T)) *cobra.Command {
	words := strings.Fields(use)
	return &cobra.Command{
		Use: use, Short: short, Args: cli.ExactArgs(len(words) - 1), Example: "  holdfast workspace file " + words[0] + " " + example,
		RunE: func(c *cobra.Command, args []string) error {
			return withWorkspacePath(a, func(ctx context.Context, cl *client.Client, workspace, file string) error {
				v, err := call(ctx, cl, workspace, file, args)
				if err != nil {
					return err
				}
				return a.Emit(v, func() { human(v) })
			})(c, args)
		},
	}
}

func moveWorkspaceFile(ctx context.Context, cl *client.Client, workspace, file string, args []string) (*client.WorkspaceEntry, error) {
	same, to := splitWorkspacePath(args[1])
	if same != workspace {
		return nil, cli.Usagef("both paths must be in one workspace, as in %s:old %[1]s:new", workspace)
	}
	if to == "." || strings.HasSuffix(args[1], "/") {
		to = path.Join(to, path.Base(file))
	}
	return cl.MoveWorkspaceFile(ctx, workspace, file, to)
}

func printEntries(a *cli.App, entries ...client.WorkspaceEntry) {
	t := a.Table("PATH", "TYPE", "MODE", "SIZE", "MODIFIED", "TARGET")
	for _, e := range entries {
		t.Row(e.Path, e.Type, e.Mode, units.FormatSize(e.Size), cli.Stamp(&e.ModifiedAt), e.Target)
	}
	t.PrintThings(a.Out)
}

func fileWatchCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "watch NAME:PATH", Short: "Print the changes in a directory until interrupted", Args: cli.ExactArgs(1),
		Example: "  holdfast workspace file watch dev:src --recursive",
	}
	recursive := c.Flags().BoolP("recursive", "r", false, "also watch the directories below it")
	c.RunE = withWorkspacePath(a, func(ctx context.Context, cl *client.Client, workspace, file string) error {
		w, err := cl.WatchWorkspaceFiles(ctx, workspace, file, *recursive)
		if err != nil {
			return err
		}
		defer w.Close()
		a.Note("watching %s:%s", cli.Clean(workspace), cli.Clean(file))
		for err == nil {
			var e client.FileEvent
			if e, err = w.Next(); err == nil && a.JSON {
				err = a.EmitLine(e)
			} else if err == nil {
				_, err = fmt.Fprintf(a.Out, "%s %q\n", cli.Clean(e.Type), e.Path)
			}
		}
		return err
	})
	return c
}
