package workspacecmd

import (
	"context"
	"io"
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

// splitVolumePath returns empty strings for a local path.
func splitVolumePath(arg string) (volume, file string) {
	if volume, _ = splitWorkspacePath(arg); volume == "" {
		return "", ""
	}
	return volume, path.Join(".", arg[len(volume)+1:])
}

func volumeCopyCmd(a *cli.App) *cobra.Command {
	var asTar bool
	c := &cobra.Command{
		Use: "cp SOURCE DESTINATION", Short: "Copy a file or directory to or from a volume", Args: cli.ExactArgs(2),
		Long: `Copy a file or directory to or from a volume.

One side is NAME:PATH. The copy goes inside a destination that ends in a slash, is
the top of the volume, or is an existing local directory. Otherwise the destination
is the copy's name. Write DIR/. to copy a directory's content. Files of the same
name are replaced, and others stay.

An upload publishes one new version, or changes nothing. If it is interrupted, run it
again: it continues. It is refused while the volume has a writer. It leaves out
sockets and FIFOs. A download skips and reports what could harm your machine, such
as links that lead out of the copy: use --tar to get everything.

A directory with credentials, such as a .env, is refused for a shared volume until
its .holdfastignore has ".env" to leave the file out, or "!.env" to copy it.`,
		Example: "  holdfast volume cp weights/. models:\n  holdfast volume cp models:config.json .",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (copyResult, error) {
			meter := &copyMeter{Progress: a.Progress("copying")}
			defer meter.Clear()
			from, source := splitVolumePath(args[0])
			to, target := splitVolumePath(args[1])
			switch {
			case (from == "") == (to == ""):
				return copyResult{}, cli.Usagef("exactly one side must be NAME:PATH; write a local name that has a colon as ./NAME")
			case slices.Contains(args, "-"):
				return copyResult{}, cli.Usagef("cp does not read or write standard streams: write a file named - as ./-")
			case blob.Within(source+target, ".."):
				return copyResult{}, cli.Usagef("%.200q is not a path inside the volume", source+target)
			case asTar && from == "":
				return copyResult{}, cli.Usagef("--tar applies only to a download")
			case asTar:
				return copyResult{args[1]}, saveVolumeTar(ctx, a, cl, from, source, args[1], meter)
			case from != "":
				return copyFromVolume(ctx, a, cl, from, source, args[1], meter)
			case filepath.Base(args[0]) == "..": // like ".", it stands for its contents
			case target == "." || strings.HasSuffix(args[1], "/"):
				target = path.Join(target, filepath.Base(args[0]))
			}
			v, err := cl.CopyToVolume(ctx, to, target, args[0], meter.Bytes)
			if err != nil {
				return copyResult{}, err
			}
			isDecided := func(name string, _ bool) bool { return v.Share != "none" && private.IsStore("/", name) }
			if found := private.Find(args[0], false, isDecided); len(found) > 0 {
				meter.Clear()
				a.Warn("copied files that look private, which every reader of the volume gets: %s", private.List(found))
			}
			return copyResult{target}, nil
		}, func(copyResult) {}),
	}
	c.Flags().BoolVar(&asTar, "tar", false, "download as a new tar file, with every name, link and mode as it is")
	return c
}

func copyFromVolume(ctx context.Context, a *cli.App, cl *client.Client, volume, source, local string, meter *copyMeter) (copyResult, error) {
	archive, err := cl.ReadVolumeArchive(ctx, volume, source)
	if err != nil {
		return copyResult{}, err
	}
	defer archive.Close()
	warnOfUnpublished(ctx, a, cl, volume)
	if source == "." { // the archive has no entry for the top
		local += string(filepath.Separator)
	}
	copied, err := extractCopy(a, archive, source, local, meter)
	return copyResult{copied}, err
}

func saveVolumeTar(ctx context.Context, a *cli.App, cl *client.Client, volume, source, local string, meter *copyMeter) error {
	if cli.KeepFile(local, false) != nil {
		return cli.Usagef("%s already exists: choose another name", local)
	}
	archive, err := cl.ReadVolumeArchive(ctx, volume, source)
	if err != nil {
		return err
	}
	defer archive.Close()
	warnOfUnpublished(ctx, a, cl, volume)
	return cli.WriteOut(local, func(w io.Writer) error {
		_, err := io.Copy(w, io.TeeReader(archive, meter))
		return err
	})
}

func volumeFilesCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "files NAME[:PATH]", Short: "List the files of a volume's latest version", Args: cli.ExactArgs(1),
		Example: "  holdfast volume files models --depth 3",
	}
	depth := c.Flags().Int("depth", 1, "levels of directories to list")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.VolumeListing, error) {
		volume, dir, _ := strings.Cut(args[0], ":")
		if *depth < 1 {
			return nil, cli.Usagef("--depth must be at least 1")
		}
		defer warnOfUnpublished(ctx, a, cl, volume)
		return cl.VolumeFiles(ctx, volume, dir, *depth)
	}, func(l *client.VolumeListing) {
		entries := l.Entries
		if l.Entry.Type != "directory" {
			entries = []client.VolumeEntry{l.Entry}
		}
		rows := a.Table("PATH", "TYPE", "SIZE", "MODE", "MODIFIED")
		for _, e := range entries {
			rows.Row(e.Path, e.Type, units.FormatSize(e.Size), e.Mode, cli.Stamp(&e.ModifiedAt))
		}
		rows.PrintThings(a.Out)
		if l.Truncated {
			a.WarnIfAny("there are more: list a subdirectory, or fewer levels")
		}
	})
	return c
}

func volumeRemoveCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "remove-file NAME:PATH", Short: "Remove a file or directory from a volume", Args: cli.ExactArgs(1),
		Example: "  holdfast volume remove-file models:old --recursive",
	}
	recursive := c.Flags().BoolP("recursive", "r", false, "also remove a directory that is not empty")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Volume, error) {
		volume, file, _ := strings.Cut(args[0], ":")
		if file == "" {
			return nil, cli.Usagef("want NAME:PATH; to empty the volume, write NAME:/")
		}
		return cl.EditVolume(ctx, volume, client.VolumeEdit{Op: "remove", Path: file, Recursive: *recursive})
	}, func(*client.Volume) {})
	return c
}

func warnOfUnpublished(ctx context.Context, a *cli.App, cl *client.Client, volume string) {
	if v, err := cl.Volume(ctx, volume); err == nil { // a role may allow only the files
		a.WarnIfAny(v.Notice)
		if v.UnsavedOn != "" {
			a.Note("this is the latest published version; node %s may have later changes", cli.Clean(v.UnsavedOn))
		}
	}
}
