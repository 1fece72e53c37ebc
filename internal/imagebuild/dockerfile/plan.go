package dockerfile

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/buildkit/frontend/dockerfile/shell"

	"holdfast/internal/imagebuild"
)

// run plans the steps of one stage.
type run struct {
	*File
	current *stage
	grants  *imagebuild.Builder // tells what the build may use; it takes no step
	files   *Context

	step   *step // the one being planned
	shell  []string
	cmdSet bool // by this stage, so that ENTRYPOINT keeps it
}

func newRun(f *File, s *stage, grants *imagebuild.Builder, files *Context) (_ *run, err error) {
	if s.base != nil {
		s.config = s.base.config
		s.variables = maps.Clone(s.base.variables)
	} else {
		s.config = s.builder.Config
		s.variables = variablesOf(s.config.Env)
	}
	if isStage := f.images[s.BaseName] != s; isStage && len(s.config.OnBuild) > 0 {
		err = fmt.Errorf("the image %s has ONBUILD instructions, which are not supported", s.image)
	}
	s.config.OnBuild = nil
	r := &run{File: f, current: s, grants: grants, files: files, shell: s.config.Shell}
	if len(r.shell) == 0 {
		r.shell = []string{"/bin/sh", "-c"}
	}
	return r, err
}

func (r *run) expand(word string) (string, error) {
	expanded, _, err := r.lex.ProcessWord(word, r.current.variables)
	return expanded, err
}

// expandDocument replaces the variables of a here-document, in which quotes are text.
func (r *run) expandDocument(text string) (string, error) {
	return ExpandText(text, r.current.variables)
}

// ExpandText replaces variables as a Dockerfile does, but takes quotes for text.
func ExpandText(text string, env map[string]string) (string, error) {
	lex := shell.NewLex('\\')
	lex.SkipProcessQuotes = true
	expanded, _, err := lex.ProcessWord(text, variables(env))
	return expanded, err
}

func (r *run) notice(format string, args ...any) {
	r.step.notices = append(r.step.notices, fmt.Sprintf(format, args...))
}

// absolute resolves a path against the working directory.
func (r *run) absolute(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join("/", r.current.config.WorkingDir, name)
}

// plan adds the step of an instruction.
func (r *run) plan(command instructions.Command) error {
	s := r.current
	r.step = &step{Command: command, config: s.config}
	r.step.config.Env = s.variables.entries()
	defer func() { s.steps = append(s.steps, *r.step) }()
	if c, ok := command.(*instructions.ArgCommand); ok {
		return r.declare(c.Args, s.variables, r.expand)
	}
	if c, ok := command.(instructions.SupportsSingleWordExpansion); ok {
		if err := c.Expand(r.expand); err != nil {
			return err
		}
	}
	switch c := command.(type) {
	case *instructions.RunCommand:
		return r.planRun(c)
	case *instructions.CopyCommand:
		return r.planCopy(c)
	case *instructions.AddCommand:
		return r.planAdd(c)
	case *instructions.WorkdirCommand:
		dir := r.absolute(c.Path)
		s.config.WorkingDir = dir
		r.step.do = func(ctx context.Context, b *imagebuild.Builder) error { return b.Chdir(ctx, dir) }
		return nil
	}
	r.configure(command)
	return nil
}

// configure applies an instruction that changes no file.
func (r *run) configure(command instructions.Command) {
	config := &r.current.config
	switch c := command.(type) {
	case *instructions.EnvCommand:
		for _, pair := range c.Env {
			config.Env = withVariable(config.Env, pair.Key, pair.Value)
			r.current.variables[pair.Key] = pair.Value
		}
	case *instructions.UserCommand:
		config.User = c.User
	case *instructions.ShellCommand:
		config.Shell = c.Shell
		r.shell = c.Shell
	case *instructions.CmdCommand:
		config.Cmd = r.commandLine(c.ShellDependantCmdLine)
		r.cmdSet = true
	case *instructions.EntrypointCommand:
		config.Entrypoint = r.commandLine(c.ShellDependantCmdLine)
		if slices.Equal(config.Entrypoint, []string{""}) { // another way to reset it
			config.Entrypoint = nil
		}
		if !r.cmdSet {
			config.Cmd = nil
		}
	case *instructions.VolumeCommand:
		config.Volumes = slices.Compact(slices.Sorted(slices.Values(slices.Concat(config.Volumes, c.Volumes))))
	default:
		r.notice("ignored: %s has no effect on holdfast", strings.ToUpper(c.Name()))
	}
}

// withVariable returns a copy of env in which a variable is set.
func withVariable(env []string, name, value string) []string {
	b := imagebuild.Builder{}
	b.Config.Env = env
	b.Setenv(name, value)
	return b.Config.Env
}

func (r *run) planRun(c *instructions.RunCommand) error {
	command := imagebuild.Command{Args: r.commandLine(c.ShellDependantCmdLine)}
	if script := documentOf(c.ShellDependantCmdLine); strings.HasPrefix(script, "#!") {
		command = imagebuild.Command{Args: append(slices.Clone(r.shell), imagebuild.ScriptPath), Script: script}
	}
	if imagebuild.UsesSetcap(append([]string{command.Script}, command.Args...)) {
		r.notice("%s", imagebuild.SetcapAdvice)
	}
	var mounts []mount
	problems := []error{r.grants.CheckCommand(command.Args, r.step.config.Env)}
	for _, m := range instructions.GetMounts(c) {
		planned, err := r.planMount(m)
		if planned != nil {
			mounts = append(mounts, *planned)
		}
		problems = append(problems, err)
	}
	r.step.do = func(ctx context.Context, b *imagebuild.Builder) error {
		for _, m := range mounts {
			if m.source != nil {
				m.Files = new(m.source(ctx, b))
			}
			command.Mounts = append(command.Mounts, m.Mount)
		}
		return b.Run(ctx, command)
	}
	return errors.Join(problems...)
}

func (r *run) commandLine(c instructions.ShellDependantCmdLine) []string {
	if !c.PrependShell {
		return c.CmdLine
	}
	script := strings.Join(c.CmdLine, " ")
	if document := documentOf(c); document != "" {
		script = document
	} else {
		for _, file := range c.Files {
			script += "\n" + file.Data + file.Name
		}
	}
	return append(slices.Clone(r.shell), script)
}

// documentOf returns the here-document that is a whole command, or "".
func documentOf(c instructions.ShellDependantCmdLine) string {
	if !c.PrependShell || len(c.Files) != 1 || parser.MustParseHeredoc(strings.Join(c.CmdLine, " ")) == nil {
		return ""
	}
	if c.Files[0].Chomp {
		return parser.ChompHeredocContent(c.Files[0].Data)
	}
	return c.Files[0].Data
}
