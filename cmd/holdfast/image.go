package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/client"
)

func init() {
	registerCommand("work", (*app).imageCmd)
	registerSpecFlags(specFeature{flags: imageFlags, grants: func(t *client.TaskSpec) []string {
		if t.Image == "" {
			return nil
		}
		if t.Writable {
			return []string{"writable image " + t.Image}
		}
		return []string{"image " + t.Image}
	}})
	specPlaces["image"], specPlaces["image_secret"] = "image", "image-secret"
	specPlaces["writable"], specPlaces["user"] = "writable", "user"
	specPlaces["runtime"] = "runtime"
}

func imageFlags(f *pflag.FlagSet) func(*client.TaskSpec) error {
	image := f.String("image", "", "container image to run on, as in python:3.13 (default the node's programs)")
	secret := f.String("image-secret", "", "stored secret with the registry's USER:PASSWORD or a Docker config.json")
	noEntrypoint := f.Bool("no-entrypoint", false, "run the command itself, not the image's entrypoint")
	writable := f.Bool("writable", false, "give the task a private writable root and, with --image, its user, as Docker does")
	user := f.String("user", "", "USER[:GROUP] to run as with --writable, by name or number (default the image's, or root)")
	runtime := f.String("runtime", "", "native, or gvisor for a kernel of its own with real root; needs --image (default native)")
	return func(t *client.TaskSpec) error {
		if *runtime == client.RuntimeGVisor && f.Changed("writable") && !*writable {
			return usagef("--runtime gvisor always has a writable root: leave out --writable=false, or use the native runtime")
		}
		t.Runtime = *runtime
		t.Writable, t.User = *writable, *user
		t.Image, t.ImageSecret, t.NoEntrypoint = *image, *secret, *noEntrypoint
		return nil
	}
}

// commandOrImage requires a command unless an image can supply one.
func commandOrImage(c *cobra.Command, args []string) error {
	if c.Flags().Changed("image") {
		return nil
	}
	return someArgs(c, args)
}

func (a *app) imageCmd() *cobra.Command {
	list := &cobra.Command{
		Use: "list", Short: "List the namespace's imported images", Aliases: []string{"ls"}, Args: exactArgs(0),
		Example: "  holdfast image list",
		RunE: callAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.ImageList, error) {
			return cl.Images(ctx)
		}, func(list *client.ImageList) {
			t := a.table("NAME", "DIGEST", "ARCH", "SIZE", "OWNER", "IMPORTED")
			for _, i := range list.Images {
				t.row(i.Name, fmt.Sprintf("%.19s", i.Digest), strings.Join(i.Architectures, ","), size(i.Size), i.Owner, stamp(&i.ImportedAt))
			}
			t.printThings(a.out)
		}),
	}
	var yes bool
	remove := &cobra.Command{
		Use: "delete REF", Short: "Delete an imported image", Aliases: []string{"rm"}, Args: exactArgs(1),
		Example: "  holdfast image delete --yes app:1.0",
		RunE: callAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
			err := a.confirm(yes, func() (string, error) {
				cluster, err := a.thisCluster()
				return fmt.Sprintf("Delete image %s from %s?", args[0], cluster), err
			})
			if err != nil {
				return nil, err
			}
			return map[string]string{"deleted": args[0]}, cl.DeleteImage(ctx, args[0])
		}, func(result map[string]string) { a.say("image %s deleted", result["deleted"]) }),
	}
	remove.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	add := a.imageImportCmd()
	c := &cobra.Command{Use: "image", Short: "Build, import and manage container images", Args: cobra.ArbitraryArgs, RunE: group, Example: add.Example}
	c.AddCommand(a.imageBuildCmd(), add, list, remove, a.imagePruneCmd())
	return c
}

func (a *app) imageImportCmd() *cobra.Command {
	var name string
	c := &cobra.Command{
		Use: "import FILE --name REF", Short: "Store an image archive in the cluster", Args: exactArgs(1),
		Long: `Store a 'docker save' archive, an OCI archive or a tar of a root file system,
optionally gzipped, in the namespace.
"-" reads standard input. --image REF then uses it instead of asking a registry.
Layers that the namespace already has are not uploaded again.`,
		Example: `  holdfast image import app.tar --name app:1.0
  docker save app:1.0 | holdfast image import - --name app:1.0
  tar -C rootfs -c . | holdfast image import - --name debian:local
  holdfast run --image app:1.0`,
		RunE: callAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Image, error) {
			if name == "" {
				return nil, usagef("pass --name with the reference that tasks will use, such as app:1.0")
			}
			return a.importImage(ctx, cl, args[0], name)
		}, func(i *client.Image) { fmt.Fprintln(a.out, clean(i.Name+"@"+i.Digest)) }),
	}
	c.Flags().StringVar(&name, "name", "", "NAME[:TAG] for --image (required)")
	return c
}

func (a *app) workspaceCommitCmd() *cobra.Command {
	var name string
	c := &cobra.Command{
		Use: "commit NAME --name REF", Short: "Make an image of a writable workspace", Args: exactArgs(1),
		Long: `Save a workspace that was created with --writable, and store its system as an
imported image. /work and /tmp are left out; the home directory is included.`,
		Example: `  holdfast workspace commit dev --name tools:1
  holdfast run --image tools:1 -- jq --version`,
		RunE: callAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Image, error) {
			if name == "" {
				return nil, usagef("pass --name with the reference that tasks will use, such as tools:1")
			}
			return cl.CommitWorkspace(ctx, args[0], name)
		}, func(i *client.Image) { fmt.Fprintln(a.out, clean(i.Name+"@"+i.Digest)) }),
	}
	c.Flags().StringVar(&name, "name", "", "NAME[:TAG] for --image (required)")
	return c
}

func (a *app) importImage(ctx context.Context, cl *client.Client, file, name string) (*client.Image, error) {
	p := a.progress("uploading")
	defer p.clear()
	stream := io.Reader(a.in)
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
			return nil, usagef("%s is a directory: to import an OCI layout or a root file system, pipe in 'tar -C DIR -cf - .'", file)
		case info.Mode().IsRegular():
			return cl.ImportImage(ctx, name, f, p.bytes)
		}
		stream = f
	}
	f, err := os.CreateTemp("", "holdfast-image-")
	if err != nil {
		return nil, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	if _, err := spool(ctx, f, stream); err != nil {
		return nil, fmt.Errorf("copy the archive to a temporary file: %w", err)
	}
	return cl.ImportImage(ctx, name, f, p.bytes)
}
