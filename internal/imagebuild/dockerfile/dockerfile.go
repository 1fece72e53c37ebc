// Package dockerfile builds an image from a Dockerfile. BuildKit's parser reads the file,
// and package imagebuild runs the steps.
//
// Parse finds the stages that the target needs. Build then plans all their steps, with the
// configurations of the base images, and runs them only if it can run them all.
package dockerfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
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
	Base     string // the image that the target starts from
	Platform string // its architecture, if FROM names one
	// AssumesArchitecture means that the file's stages depend on Options.Architecture,
	// which was not given.
	AssumesArchitecture bool

	name    string
	options Options
	lex     *shell.Lex
	globals map[string]string // the arguments from before the first FROM

	stages []*stage          // as they are numbered
	images map[string]*stage // the other sources of --from
	stage  *stage            // the target
	needed []*stage          // each after those that it needs
}

// Options are those of docker build.
type Options struct {
	BuildArgs map[string]string
	Target    string // the name of a stage; default the last
	// Architecture, such as amd64, gives automatic arguments like TARGETARCH their values.
	// The default is the builder's, and amd64 before the first FROM.
	Architecture string
}

// Parse reads a Dockerfile, and reports all that it cannot build. The name is for errors.
func Parse(name string, text []byte, buildArgs map[string]string) (*File, error) {
	return ParseWith(name, text, Options{BuildArgs: buildArgs})
}

// ParseWith is Parse with more options.
func ParseWith(name string, text []byte, o Options) (*File, error) {
	f := &File{name: name, options: o, globals: map[string]string{}, images: map[string]*stage{}}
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
	}
	f.lex = shell.NewLex(parsed.EscapeToken)
	for i, s := range stages {
		f.stages = append(f.stages, &stage{Stage: s, index: i})
	}
	if f.stage, err = f.findTarget(); err != nil {
		return nil, err
	}
	f.setAutomaticArguments(cmp.Or(o.Architecture, "amd64"))
	for _, c := range globals {
		if err := f.declare(c.Args, f.globals, f.expandGlobal); err != nil {
			return nil, f.at(c.Location(), err)
		}
	}
	if err := f.require(f.stage); err != nil {
		return nil, err
	}
	root := f.stage.root()
	f.Base, f.Platform = root.image, root.architecture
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

// setAutomaticArguments sets those that BuildKit predefines. Nothing is emulated, so the
// build's platform is the target's.
func (f *File) setAutomaticArguments(architecture string) {
	automatic := map[string]string{"TARGETSTAGE": cmp.Or(f.stage.Name, "default")}
	for _, kind := range []string{"TARGET", "BUILD"} {
		automatic[kind+"OS"] = "linux"
		automatic[kind+"OSVERSION"] = ""
		automatic[kind+"ARCH"] = architecture
		automatic[kind+"VARIANT"] = ""
		automatic[kind+"PLATFORM"] = "linux/" + architecture
	}
	for name, value := range automatic {
		f.globals[name] = cmp.Or(f.options.BuildArgs[name], value)
	}
}

var architectureArguments = []string{"TARGETARCH", "TARGETPLATFORM", "BUILDARCH", "BUILDPLATFORM"}

// variables are what words are expanded with.
type variables map[string]string

func (v variables) Get(name string) (string, bool) {
	value, set := v[name]
	return value, set
}

func (v variables) Keys() []string { return slices.Sorted(maps.Keys(v)) }

// entries returns the variables as NAME=VALUE.
func (v variables) entries() (list []string) {
	for _, name := range v.Keys() {
		list = append(list, name+"="+v[name])
	}
	return list
}

func variablesOf(entries []string) variables {
	v := variables{}
	for _, entry := range entries {
		name, value, _ := strings.Cut(entry, "=")
		v[name] = value
	}
	return v
}

// expandGlobal expands a word outside of any stage.
func (f *File) expandGlobal(word string) (string, error) {
	result, err := f.lex.ProcessWordWithMatches(word, variables(f.globals))
	for _, name := range architectureArguments {
		if _, used := result.Matched[name]; used && f.options.Architecture == "" {
			f.AssumesArchitecture = true
		}
	}
	return result.Result, err
}

// declare gives arguments their values: the caller's, the default, or that from before FROM.
func (f *File) declare(args []instructions.KeyValuePairOptional, into variables, expand instructions.SingleWordExpander) (err error) {
	for _, arg := range args {
		if value, ok := f.options.BuildArgs[arg.Key]; ok {
			into[arg.Key] = value
		} else if arg.Value != nil {
			if into[arg.Key], err = expand(*arg.Value); err != nil {
				return err
			}
		} else if value, ok := f.globals[arg.Key]; ok {
			into[arg.Key] = value
		}
	}
	return nil
}
