//go:build !clientonly

package imagecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"

	reference "github.com/google/go-containerregistry/pkg/name"
	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/imagebuild"
	"holdfast/internal/imagebuild/dockerfile"
	"holdfast/internal/textfile"
)

// A build's limits, unless flags give others. Compilers and package managers need more than a task's.
const (
	buildMemoryBytes = 1 << 30
	buildCPUMillis   = 1000
)

// notForBuilds are the flags of a spec that a Dockerfile replaces, or that concern a task's own command.
var notForBuilds = []string{
	"image", "no-entrypoint", "writable", "user", "work-dir", "stdin", "await-background", "kill-background", "input", "files-from", "fresh-outputs", "keep-outputs", "follow-links",
	"output", "optional-output", "output-to", "overwrite", "output-limit", "on-output-limit", "keep", "resume", "preemptible", "retry-on", "retry-memory", "volume",
	"host-account", "containers",
}

type imageBuild struct {
	flags   clispec.Flags
	tag     string
	file    string
	args    []string
	target  string
	noCache bool
}

func (b *imageBuild) dockerfile(dir string) string {
	return cmp.Or(b.file, filepath.Join(dir, "Dockerfile"))
}

func imageBuildCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "build DIR --name REF", Short: "Build an image from a Dockerfile", Args: cli.ExactArgs(1),
		Long: `Run the steps of a Dockerfile in a workspace, and store the result as an imported
image. DIR has the files for COPY. Steps that have not changed are skipped. They have
no network unless you pass --allow-host, and by default one CPU and 1 GiB of memory.

For the owners that Docker would give files, pass --runtime gvisor. A secret that RUN
mounts must be given with --use-secret or --secret.

Not supported: ONBUILD, ADD of a Git repository, setcap, and RUN with
--network=none, --security=insecure or --mount=type=ssh.`,
		Example: `  holdfast image build . --name app:1.0 --allow-host deb.debian.org
  holdfast image build . --name app:dev --file Dockerfile.dev --build-arg VERSION=2
  holdfast image build . --name app:test --target test --runtime gvisor --use-secret npmrc`,
	}
	var b imageBuild
	f := c.Flags()
	b.flags.Add(f)
	clispec.CompleteSpecWords(c)
	for _, name := range notForBuilds {
		f.Lookup(name).Hidden = true
	}
	f.Lookup("name").Usage = "NAME[:TAG] for --image (required)"
	f.Lookup("cpus").Usage = "number of CPUs, as in 2 or 0.25 (default 1)"
	f.Lookup("cpu-millis").Usage = "thousandths of a CPU (default 1000)"
	f.Lookup("memory").Usage = "memory, as in 256MiB or 2GiB (default 1GiB)"
	f.StringVar(&b.file, "file", "", `the Dockerfile, or "-" for standard input (default DIR/Dockerfile)`)
	f.StringArrayVar(&b.args, "build-arg", nil, "NAME=VALUE for an ARG, or NAME to pass on your own variable (repeatable)")
	f.StringVar(&b.target, "target", "", "the stage to build (default the last)")
	f.BoolVar(&b.noCache, "no-cache", false, "run every step, even if it has not changed")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Image, error) {
		for _, name := range notForBuilds {
			if f.Changed(name) {
				return nil, cli.Usagef("--%s does not apply to a build: use the Dockerfile", name)
			}
		}
		spec, err := b.flags.Spec(f, nil, nil)
		if err != nil {
			return nil, err
		}
		b.tag, spec.Name = spec.Name, ""
		if b.tag == "" {
			return nil, cli.Usagef("pass --name with the reference that tasks will use, such as app:1.0")
		}
		// The server would refuse it only after the last step.
		tag, err := reference.NewTag(b.tag)
		if err != nil {
			return nil, cli.Usagef("--name: %q is not an image reference: want [REGISTRY/]name[:TAG], with a lower-case name", b.tag)
		}
		if err := mayTakeName(ctx, cl, tag); err != nil {
			return nil, err
		}
		return buildImage(ctx, a, cl, &b, args[0], spec)
	}, func(i *client.Image) { fmt.Fprintln(a.Out, cli.Clean(i.Name+"@"+i.Digest)) })
	return c
}

// mayTakeName refuses the name of an image that the caller cannot replace. If it cannot tell,
// as with a key that may not list images, the server decides after the last step.
func mayTakeName(ctx context.Context, cl *client.Client, tag reference.Tag) error {
	manage, err := cl.CanI(ctx, "manage-images")
	if err != nil || manage.Allowed {
		return nil
	}
	list, err := cl.Images(ctx)
	if err != nil {
		return nil
	}
	for _, image := range list.Images {
		taken, err := reference.NewTag(image.Name)
		if err == nil && taken.Name() == tag.Name() && image.Owner != manage.Principal {
			return &client.Problem{
				Type: client.ProblemPrefix + client.CodeConflict, Status: http.StatusConflict, Title: "Conflict with the current state",
				Detail: fmt.Sprintf("image %s was imported by %s, and only they or an operator can replace it: choose another --name", image.Name, image.Owner),
			}
		}
	}
	return nil
}

// readDockerfile calls architecture only if the file's stages depend on it.
func readDockerfile(a *cli.App, b *imageBuild, dir string, architecture func() string) (_ *dockerfile.File, err error) {
	args := map[string]string{}
	for _, arg := range b.args {
		name, value, given := strings.Cut(arg, "=")
		if !given {
			value, given = a.Env(name)
		}
		if given {
			args[name] = value
		}
	}
	var text []byte
	name := b.dockerfile(dir)
	if name == "-" {
		name = "standard input"
		text, err = textfile.Read(name, a.In, dockerfile.MaxBytes)
	} else {
		text, err = textfile.ReadFile(name, dockerfile.MaxBytes)
	}
	if err != nil {
		return nil, fmt.Errorf("read the Dockerfile: %w", cli.FileError(err))
	}
	options := dockerfile.Options{BuildArgs: args, Target: b.target}
	file, err := dockerfile.ParseWith(name, text, options)
	if err != nil || !file.AssumesArchitecture {
		return file, err
	}
	options.Architecture = architecture()
	return dockerfile.ParseWith(name, text, options)
}

// buildArchitecture returns that of a node on which a build could run, or "" if it cannot tell.
func buildArchitecture(ctx context.Context, cl *client.Client, spec client.TaskSpec) string {
	spec.Image = "scratch"
	builder, err := imagebuild.Start(ctx, cl, imagebuild.Options{Spec: spec})
	if err != nil {
		return "" // the build reports what is wrong
	}
	defer builder.Close(ctx)
	return builder.Architecture
}

func buildImage(ctx context.Context, a *cli.App, cl *client.Client, b *imageBuild, dir string, spec client.TaskSpec) (*client.Image, error) {
	ctx = taskio.ThroughRestarts(ctx, a)
	spec.Resources.MemoryBytes = cmp.Or(spec.Resources.MemoryBytes, buildMemoryBytes)
	spec.Resources.CPUMillis = cmp.Or(spec.Resources.CPUMillis, buildCPUMillis)
	file, err := readDockerfile(a, b, dir, func() string { return buildArchitecture(ctx, cl, spec) })
	if err != nil {
		return nil, err
	}
	files, err := dockerfile.OpenContextFor(dir, b.dockerfile(dir))
	if err != nil {
		return nil, err
	}
	defer files.Close()

	log := a.Err
	if a.Quiet {
		log = io.Discard
	}
	spec.Image = file.Base
	if file.Platform != "" {
		spec.Abilities = append(spec.Abilities, "arch_"+file.Platform)
	}
	fmt.Fprintln(log, "FROM", cli.Clean(file.Base))
	builder, err := imagebuild.Start(ctx, cl, imagebuild.Options{Spec: spec, Log: log, HostsAdvice: "steps reach only the hosts of --allow-host"})
	if err != nil {
		return nil, byBuildFlags(err)
	}
	defer builder.Close(ctx)
	builder.NoCache = b.noCache
	if err := file.Build(ctx, builder, files, log); err != nil {
		return nil, err
	}
	return builder.Commit(ctx, b.tag)
}

// byBuildFlags names the line that takes the place of --image.
func byBuildFlags(err error) error {
	err = clispec.ByWorkspaceFlags(err)
	if p, ok := errors.AsType[*client.Problem](err); ok {
		for i := range p.Errors {
			if p.Errors[i].Location == "--image" {
				p.Errors[i].Location = "FROM"
			}
		}
	}
	return err
}

func imagePruneCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "prune-cache", Short: "Delete your cached build steps", Args: cli.ExactArgs(0),
		Long:    "Delete the named saves in which your builds in this namespace keep their steps and cache mounts.\nImages and templates remain.",
		Example: "  holdfast image prune-cache",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (map[string]int, error) {
			deleted, err := imagebuild.Prune(ctx, cl)
			return map[string]int{"deleted": deleted}, err
		}, func(result map[string]int) { a.Say("cached steps deleted: %d", result["deleted"]) }),
	}
}
