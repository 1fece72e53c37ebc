// Package dockerfile builds an image from a Dockerfile with one stage. BuildKit's
// parser reads the file, and package imagebuild runs the steps.
package dockerfile

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/linter"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/buildkit/frontend/dockerfile/shell"
)

// MaxBytes bounds a Dockerfile.
const MaxBytes = 1 << 20

// File is a Dockerfile that has only supported instructions. It can be built once.
type File struct {
	Base     string // the image of FROM
	Platform string // its architecture, if FROM names one

	name    string
	stage   instructions.Stage
	lex     *shell.Lex
	given   map[string]string // build arguments
	globals map[string]string // those declared before FROM
}

// Parse reads a Dockerfile, and reports all that it cannot build. The name is for errors.
func Parse(name string, text []byte, buildArgs map[string]string) (*File, error) {
	f := &File{name: name, given: buildArgs, globals: map[string]string{}}
	parsed, err := parser.Parse(bytes.NewReader(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))))
	if err != nil && bytes.Contains(text, []byte("<<")) {
		return nil, fmt.Errorf("%w; a here-document ends at a line with only its name, without spaces", f.syntaxError(err))
	} else if err != nil {
		return nil, f.syntaxError(err)
	}
	stages, globals, err := instructions.Parse(parsed.AST, linter.New(&linter.Config{SkipAll: true}))
	switch {
	case err != nil:
		return nil, f.syntaxError(err)
	case len(stages) == 0:
		return nil, fmt.Errorf("%s: there is no FROM", name)
	case len(stages) > 1:
		return nil, f.at(stages[1].Location, errors.New("a second FROM is not supported: build with Docker, and use 'holdfast image import'"))
	}
	f.stage = stages[0]
	f.lex = shell.NewLex(parsed.EscapeToken)
	for _, c := range globals {
		if err := c.Expand(f.expander(f.globals)); err != nil {
			return nil, f.at(c.Location(), err)
		}
		f.declare(c.Args, f.globals)
	}
	problems := []error{f.at(f.stage.Location, f.readFrom())}
	for _, c := range f.stage.Commands {
		problems = append(problems, f.at(c.Location(), check(c)))
	}
	if err := errors.Join(problems...); err != nil {
		return nil, err
	}
	return f, nil
}

func (f *File) syntaxError(err error) error {
	if located, ok := errors.AsType[*parser.LocationError](err); ok && len(located.Locations) > 0 {
		return f.at(located.Locations[0], err)
	}
	return f.at(nil, err)
}

// at adds the file and line to an error, if there is one.
func (f *File) at(location []parser.Range, err error) error {
	switch {
	case err == nil:
		return nil
	case len(location) == 0 || location[0].Start.Line == 0:
		return fmt.Errorf("%s: %w", f.name, err)
	}
	return fmt.Errorf("%s:%d: %w", f.name, location[0].Start.Line, err)
}

func environment(variables map[string]string) shell.EnvGetter {
	var entries []string
	for name, value := range variables {
		entries = append(entries, name+"="+value)
	}
	return shell.EnvsFromSlice(entries)
}

func (f *File) expander(variables map[string]string) instructions.SingleWordExpander {
	env := environment(variables)
	return func(word string) (string, error) {
		expanded, _, err := f.lex.ProcessWord(word, env)
		return expanded, err
	}
}

// declare gives arguments their values: the caller's, the default, or that from before FROM.
func (f *File) declare(args []instructions.KeyValuePairOptional, into map[string]string) {
	for _, arg := range args {
		if value, ok := f.given[arg.Key]; ok {
			into[arg.Key] = value
		} else if arg.Value != nil {
			into[arg.Key] = *arg.Value
		} else if value, ok := f.globals[arg.Key]; ok {
			into[arg.Key] = value
		}
	}
}

func (f *File) readFrom() (err error) {
	expand := f.expander(f.globals)
	if f.Base, err = expand(f.stage.BaseName); err != nil {
		return err
	}
	platform, err := expand(f.stage.Platform)
	f.Platform = strings.TrimSuffix(strings.TrimPrefix(platform, "linux/"), "/v8")
	switch {
	case err != nil:
		return err
	case f.Base == "":
		return fmt.Errorf("FROM %s names no image: pass --build-arg", f.stage.BaseName)
	case f.Base == "scratch":
		return errors.New("FROM scratch is not supported: pipe a tar of the files to 'holdfast image import -'")
	case !slices.Contains([]string{"", "amd64", "arm64"}, f.Platform):
		return fmt.Errorf("the platform %s is not supported: use linux/amd64 or linux/arm64", platform)
	}
	return nil
}

func check(command instructions.Command) error {
	switch c := command.(type) {
	case *instructions.OnbuildCommand:
		return errors.New("ONBUILD is not supported")
	case *instructions.CopyCommand:
		if c.From != "" {
			return errors.New("COPY --from is not supported: put the files into the context, or download them with RUN")
		}
		if c.Parents || len(c.ExcludePatterns) > 0 {
			return errors.New("COPY --parents and --exclude are not supported: use several COPY lines, or .dockerignore")
		}
	case *instructions.AddCommand:
		return checkAdd(c)
	case *instructions.RunCommand:
		return checkRun(c)
	}
	return nil
}

var archiveExtensions = []string{".tar", ".tgz", ".tbz2", ".txz"}

func checkAdd(c *instructions.AddCommand) error {
	if c.Checksum != "" || c.Unpack != nil || len(c.ExcludePatterns) > 0 {
		return errors.New("ADD --checksum, --unpack and --exclude are not supported")
	}
	for _, source := range c.SourcePaths {
		if strings.Contains(source, "://") || strings.HasPrefix(source, "git@") {
			return errors.New("ADD of a URL or repository is not supported: use RUN with curl or git")
		}
		if slices.Contains(archiveExtensions, path.Ext(source)) || strings.Contains(path.Base(source), ".tar.") {
			return errors.New("ADD of an archive is not supported: use COPY, and RUN tar")
		}
	}
	return nil
}

func checkRun(c *instructions.RunCommand) error {
	if len(c.CmdLine) == 0 {
		return errors.New("RUN has no command")
	}
	for _, flag := range c.FlagsUsed {
		if flag != "mount" {
			return fmt.Errorf("RUN --%s is not supported", flag)
		}
	}
	// The options of a mount are read only when they are expanded.
	if err := c.Expand(func(word string) (string, error) { return word, nil }); err != nil {
		return err
	}
	for _, m := range instructions.GetMounts(c) {
		if m.Type != instructions.MountTypeCache {
			return fmt.Errorf("RUN --mount=type=%s is not supported: use COPY, or pass --secret and read /run/secrets", m.Type)
		}
	}
	return nil
}
