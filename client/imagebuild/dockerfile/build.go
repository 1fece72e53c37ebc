package dockerfile

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"

	"holdfast/client/imagebuild"
)

// run is the state of one build.
type run struct {
	*File
	builder *imagebuild.Builder
	files   *Context
	log     io.Writer

	args   map[string]string
	shell  []string
	cmdSet bool // by this file, so that ENTRYPOINT keeps it
}

// Build applies the instructions to a builder that started from Base.
func (f *File) Build(ctx context.Context, b *imagebuild.Builder, files *Context, log io.Writer) error {
	r := &run{File: f, builder: b, files: files, log: log, args: map[string]string{}, shell: []string{"/bin/sh", "-c"}}
	for _, kind := range []string{"TARGET", "BUILD"} { // arguments that BuildKit predefines
		f.globals[kind+"OS"] = "linux"
		f.globals[kind+"ARCH"] = b.Architecture
		f.globals[kind+"PLATFORM"] = "linux/" + b.Architecture
	}
	for i, c := range f.stage.Commands {
		fmt.Fprintf(log, "[%d/%d] %s\n", i+1, len(f.stage.Commands), c)
		if err := r.apply(ctx, c); err != nil {
			return f.at(c.Location(), err)
		}
	}
	return nil
}

// variables are the build arguments, and over them the image's environment.
func (r *run) variables() map[string]string {
	all := maps.Clone(r.args)
	for _, entry := range r.builder.Config.Env {
		name, value, _ := strings.Cut(entry, "=")
		all[name] = value
	}
	return all
}

func (r *run) apply(ctx context.Context, command instructions.Command) error {
	if c, ok := command.(instructions.SupportsSingleWordExpansion); ok {
		if err := c.Expand(r.expander(r.variables())); err != nil {
			return err
		}
	}
	config := &r.builder.Config
	switch c := command.(type) {
	case *instructions.RunCommand:
		if len(c.FlagsUsed) > 0 {
			fmt.Fprintln(r.log, "cache mounts are ignored: what is written there stays in the image")
		}
		return r.builder.Run(ctx, imagebuild.Command{Args: r.commandLine(c.ShellDependantCmdLine), Env: r.args})
	case *instructions.CopyCommand:
		return r.copy(ctx, c.SourcesAndDest, c.Chmod)
	case *instructions.AddCommand:
		if err := checkAdd(c); err != nil { // now with its variables
			return err
		}
		return r.copy(ctx, c.SourcesAndDest, c.Chmod)
	case *instructions.WorkdirCommand:
		return r.builder.Chdir(ctx, c.Path)
	case *instructions.EnvCommand:
		for _, pair := range c.Env {
			r.builder.Setenv(pair.Key, pair.Value)
		}
	case *instructions.ArgCommand:
		r.declare(c.Args, r.args)
	case *instructions.UserCommand:
		config.User = c.User
	case *instructions.ShellCommand:
		r.shell = c.Shell
	case *instructions.CmdCommand:
		config.Cmd = r.commandLine(c.ShellDependantCmdLine)
		r.cmdSet = true
	case *instructions.EntrypointCommand:
		config.Entrypoint = r.commandLine(c.ShellDependantCmdLine)
		if !r.cmdSet {
			config.Cmd = nil
		}
	case *instructions.VolumeCommand:
		config.Volumes = append(config.Volumes, c.Volumes...)
	default:
		fmt.Fprintf(r.log, "ignored: %s has no effect on holdfast\n", strings.ToUpper(c.Name()))
	}
	return nil
}

func (r *run) commandLine(c instructions.ShellDependantCmdLine) []string {
	if !c.PrependShell {
		return c.CmdLine
	}
	script := strings.Join(c.CmdLine, " ")
	if len(c.Files) == 1 && parser.MustParseHeredoc(script) != nil { // the document is the script
		script = c.Files[0].Data
		if c.Files[0].Chomp {
			script = parser.ChompHeredocContent(script)
		}
		if strings.HasPrefix(script, "#!") {
			const runFile = `f=$(mktemp) && printf %s "$1" >"$f" && chmod +x "$f" && "$f"; code=$?; rm -f "$f"; exit $code`
			return []string{"/bin/sh", "-c", runFile, "sh", script}
		}
	} else {
		for _, file := range c.Files {
			script += "\n" + file.Data + file.Name
		}
	}
	return append(slices.Clone(r.shell), script)
}
