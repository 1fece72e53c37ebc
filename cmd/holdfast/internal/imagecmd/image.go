package imagecmd

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/units"
)

func ImageCmd(a *cli.App) *cobra.Command {
	list := &cobra.Command{
		Use: "list", Short: "List the namespace's imported images", Aliases: []string{"ls"}, Args: cli.ExactArgs(0),
		Example: "  holdfast image list",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.ImageList, error) {
			return cl.Images(ctx)
		}, func(list *client.ImageList) {
			t := a.Table("NAME", "DIGEST", "ARCH", "SIZE", "OWNER", "IMPORTED")
			for _, i := range list.Images {
				t.Row(i.Name, fmt.Sprintf("%.19s", i.Digest), strings.Join(i.Architectures, ","), units.FormatSize(i.Size), i.Owner, cli.Stamp(&i.ImportedAt))
			}
			t.PrintThings(a.Out)
		}),
	}
	var yes, forget bool
	remove := &cobra.Command{
		Use: "delete REF", Short: "Delete an imported image", Aliases: []string{"rm"}, Args: cli.ExactArgs(1),
		Long:    "Delete an imported image. Its name is refused from then on, and is never sent to a registry,\nuntil you import it again or pass --forget.",
		Example: "  holdfast image delete --yes app:1.0\n  holdfast image delete --forget python:3.13",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
			err := a.Confirm(yes, func() (string, error) {
				cluster, err := a.ThisCluster()
				return fmt.Sprintf("Delete image %s from %s?", args[0], cluster), err
			})
			if err != nil {
				return nil, err
			}
			deleteImage := cl.DeleteImage
			if forget {
				deleteImage = cl.ForgetImage
			}
			return map[string]string{"deleted": args[0]}, deleteImage(ctx, args[0])
		}, func(result map[string]string) { a.Say("image %s deleted", result["deleted"]) }),
	}
	remove.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	remove.Flags().BoolVar(&forget, "forget", false, "let the name refer to its registry again, also if the image was deleted earlier")
	add := imageImportCmd(a)
	c := &cobra.Command{Use: "image", Short: "Build, import and manage container images", Args: cobra.ArbitraryArgs, RunE: cli.Group, Example: add.Example}
	c.AddCommand(imageBuildCmd(a), add, list, remove, imagePruneCmd(a))
	return c
}

func imageImportCmd(a *cli.App) *cobra.Command {
	var name string
	c := &cobra.Command{
		Use: "import FILE --name REF", Short: "Store an image archive in the cluster", Args: cli.ExactArgs(1),
		Long: `Store a 'docker save' archive, an OCI archive or a tar of a root file system,
optionally gzipped, in the namespace.
"-" reads standard input. --image REF then uses it instead of asking a registry.
Layers that the namespace already has are not uploaded again.`,
		Example: `  holdfast image import app.tar --name app:1.0
  docker save app:1.0 | holdfast image import - --name app:1.0
  tar -C rootfs -c . | holdfast image import - --name debian:local
  holdfast run --image app:1.0`,
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Image, error) {
			if name == "" {
				return nil, cli.Usagef("pass --name with the reference that tasks will use, such as app:1.0")
			}
			return importImage(ctx, a, cl, args[0], name)
		}, func(i *client.Image) { fmt.Fprintln(a.Out, cli.Clean(i.Name+"@"+i.Digest)) }),
	}
	c.Flags().StringVar(&name, "name", "", "NAME[:TAG] for --image (required)")
	return c
}

func WorkspaceCommitCmd(a *cli.App) *cobra.Command {
	var name string
	var include []string
	c := &cobra.Command{
		Use: "commit NAME --name REF", Short: "Make an image of a writable workspace", Args: cli.ExactArgs(1),
		Long: `Save a workspace that was created with --writable, and store its system as an
imported image, which everybody in the namespace can read.

/work and /tmp are left out. So are the credentials in home directories, and other
files there that only their owner may read, except programs. The command lists them.`,
		Example: `  holdfast workspace commit dev --name tools:1
  holdfast run --image tools:1 -- jq --version`,
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Image, error) {
			if name == "" {
				return nil, cli.Usagef("pass --name with the reference that tasks will use, such as tools:1")
			}
			return cl.CommitWorkspace(taskio.ThroughRestarts(ctx, a), args[0], client.ImageCommit{Name: name, Include: include})
		}, func(i *client.Image) { fmt.Fprintln(a.Out, cli.Clean(i.Name+"@"+i.Digest)) }),
	}
	c.Flags().StringVar(&name, "name", "", "NAME[:TAG] for --image (required)")
	c.Flags().StringArrayVar(&include, "include", nil, "keep a private file or directory of a home, as in /root/.npmrc or '~/.npmrc' (repeatable)")
	return c
}

func importImage(ctx context.Context, a *cli.App, cl *client.Client, file, name string) (*client.Image, error) {
	p := a.Progress("uploading")
	defer p.Clear()
	stream := io.Reader(a.In)
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		switch info, err := f.Stat(); {
		case err != nil:
			return nil, err
		case info.IsDir():
			return nil, cli.Usagef("%s is a directory: to import an OCI layout or a root file system, pipe in 'tar -C DIR -cf - .'", file)
		case info.Mode().IsRegular():
			return cl.ImportImage(ctx, name, f, p.Bytes)
		}
		stream = f
	}
	return cl.ImportImageStream(ctx, name, stream, p.Bytes)
}
