package workspacecmd

import (
	"context"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/private"
	"holdfast/internal/units"
)

func workspaceCopyCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "cp SOURCE DESTINATION", Short: "Copy a file or directory to or from a workspace", Args: cli.ExactArgs(2),
		Long: `Copy a file or directory to or from a workspace.

One side is NAME:PATH, where PATH is absolute or relative to /work, whatever the
workspace's --work-dir. The copy goes inside a destination that ends in a slash,
is /work, or is an existing local directory. Otherwise the destination is the
copy's name. Files of the same name are replaced. A link in PATH is followed;
links that lead out of a copied directory are not copied.`,
		Example: "  holdfast workspace cp main.py dev:\n  holdfast workspace cp dev:results .",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (out copyResult, err error) {
			meter := &copyMeter{Progress: a.Progress("copying")}
			defer meter.Clear()
			from, source := splitWorkspacePath(args[0])
			to, target := splitWorkspacePath(args[1])
			switch {
			case (from == "") == (to == ""):
				return out, cli.Usagef("exactly one side must be NAME:PATH; write a local name that has a colon as ./NAME")
			case slices.Contains(args, "-"):
				return out, cli.Usagef("cp does not read or write standard streams: use 'holdfast workspace exec NAME -i -- ...', or write a file named - as ./-")
			case from != "":
				warnOfWorkDir(ctx, a, cl, args[0])
				out.Path, err = copyFromWorkspace(ctx, a, cl, from, source, args[1], meter)
				return out, err
			case filepath.Base(args[0]) == "..": // like ".", it stands for its contents
			case target == "." || strings.HasSuffix(args[1], "/"):
				target = path.Join(target, filepath.Base(args[0]))
			}
			warnOfWorkDir(ctx, a, cl, args[1])
			warnOfPrivateFiles(a, args[0])
			return copyResult{target}, cl.CopyToWorkspace(ctx, to, target, args[0], meter.report)
		}, func(copyResult) {}),
	}
}

// warnOfWorkDir says if the workspace's commands would take NAME:PATH for another file.
func warnOfWorkDir(ctx context.Context, a *cli.App, cl *client.Client, arg string) {
	name, file, _ := strings.Cut(arg, ":")
	if path.IsAbs(file) {
		return
	}
	w, err := cl.Workspace(ctx, name)
	if err == nil && w.WorkDir != "" && w.WorkDir != "/work" { // the copy reports an error that matters
		a.Warn("%s is %s, although commands start in %s: use an absolute path", cli.Clean(arg), cli.Clean(path.Join("/work", file)), cli.Clean(w.WorkDir))
	}
}

// warnOfPrivateFiles says what the copy of a local directory does with files that look private.
func warnOfPrivateFiles(a *cli.App, dir string) {
	ignored, err := client.Ignored(dir)
	if err != nil {
		return // it is a file, or the copy reports this
	}
	ignoreFile := cli.Clean(filepath.Join(dir, client.IgnoreFile))
	if info, err := os.Lstat(filepath.Join(dir, ".env")); err == nil && ignored(".env", info.IsDir()) {
		a.Warn("leaving out .env: to copy it, list !.env in %s", ignoreFile)
	}
	if found := private.Find(dir, false, ignored); len(found) > 0 {
		a.Warn("copying files that look private, which programs in the workspace can read: %s. To leave them out, list them in %s", private.List(found), ignoreFile)
	}
}

type copyResult struct {
	Path string `json:"path"`
}

// splitWorkspacePath returns empty strings for a local path.
func splitWorkspacePath(arg string) (workspace, file string) {
	workspace, file, ok := strings.Cut(arg, ":")
	if !ok || strings.ContainsAny(workspace, `/\.`) || filepath.VolumeName(arg) != "" {
		return "", ""
	}
	return workspace, path.Clean(strings.TrimPrefix(path.Clean(file)+"/", "/work/"))
}

func copyFromWorkspace(ctx context.Context, a *cli.App, cl *client.Client, workspace, source, local string, meter *copyMeter) (string, error) {
	archive, err := cl.ReadWorkspaceArchive(ctx, workspace, source)
	if err != nil {
		return "", err
	}
	defer archive.Close()
	return extractCopy(a, archive, source, local, meter)
}

// extractCopy unpacks the archive of source as local, or inside it, and returns where.
func extractCopy(a *cli.App, archive io.Reader, source, local string, meter *copyMeter) (string, error) {
	source = path.Clean("./" + source) // as the archive names it
	dir, name := filepath.Dir(local), filepath.Base(local)
	if info, err := os.Stat(local); err == nil && info.IsDir() {
		if dir, name = local, path.Base(source); name == "." {
			defer os.Chmod(dir, info.Mode()) // not the mode of /work
		}
	} else if strings.HasSuffix(filepath.ToSlash(local), "/") {
		dir, name = local, path.Base(source)
	}
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return "", err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return "", err
	}
	defer root.Close()
	skipped := false
	_, err = blob.Extract(root, io.TeeReader(archive, meter), blob.ExtractOptions{
		Paths: []string{name}, Replace: true,
		Rename: func(entry string) string { return path.Join(name, strings.TrimPrefix(entry+"/", source+"/")) },
		Unsafe: func(err error) { skipped = true; a.WarnIfAny("skipped " + err.Error()) },
	})
	if err == nil && skipped {
		err = cli.Silently(cli.ExitFailure)
	}
	return filepath.Join(dir, name), err
}

// copyMeter shows the progress of a transfer of unknown size.
type copyMeter struct {
	*cli.Progress
	done int64
}

func (m *copyMeter) report(done, _ int64) {
	if m.done = done; m.On && m.Now().Sub(m.Shown) >= cli.Redraw {
		m.Show(m.What + " " + units.FormatSize(done))
	}
}

func (m *copyMeter) Write(b []byte) (int, error) {
	m.report(m.done+int64(len(b)), 0)
	return len(b), nil
}
