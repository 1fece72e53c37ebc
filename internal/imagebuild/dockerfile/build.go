package dockerfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"

	"holdfast/client"
	"holdfast/internal/imagebuild"
)

// step is a planned instruction.
type step struct {
	instructions.Command
	config  client.ImageConfig // before it, with the arguments in Env
	sources []*stage           // that it reads
	notices []string
	do      func(context.Context, *imagebuild.Builder) error // nil if it changes only the configuration
}

// Build applies the instructions to a builder that started from Base. Before the first
// step, it reports all that it cannot build.
func (f *File) Build(ctx context.Context, b *imagebuild.Builder, files *Context, log io.Writer) error {
	defer f.closeExcept(ctx)
	if f.options.Architecture == "" && !f.AssumesArchitecture {
		f.setAutomaticArguments(b.Architecture)
	}
	if err := f.openImages(ctx, b); err != nil {
		return err
	}
	if err := f.plan(b, files); err != nil {
		return err
	}
	for _, s := range f.needed {
		if err := f.buildStage(ctx, s, log); err != nil {
			return err
		}
	}
	b.Adopt(ctx, f.stage.builder)
	return nil
}

// openImages gives a builder to each stage that starts from an image.
func (f *File) openImages(ctx context.Context, b *imagebuild.Builder) error {
	type image struct{ name, architecture string }
	root := f.stage.root()
	root.builder = b.Fork()
	opened := map[image]*imagebuild.Builder{{root.image, b.Architecture}: b}
	for _, s := range f.needed {
		if s.base != nil || s == root {
			continue
		}
		key := image{s.image, cmp.Or(s.architecture, b.Architecture)}
		if opened[key] == nil {
			other, err := b.StartOther(ctx, s.image, s.architecture)
			if err != nil {
				return f.at(s.Location, err)
			}
			other.Close(ctx) // until it has a step
			opened[key] = other
		}
		s.builder = opened[key].Fork()
	}
	return nil
}

func (f *File) plan(b *imagebuild.Builder, files *Context) error {
	var problems []error
	for _, s := range f.needed {
		r, err := newRun(f, s, b, files)
		problems = append(problems, f.at(s.Location, err))
		for _, c := range s.Commands {
			problems = append(problems, f.at(c.Location(), r.plan(c)))
		}
	}
	for _, s := range f.stages {
		if !s.required {
			reserveSecrets(s, b)
		}
	}
	problems = append(problems, f.at(nil, imagebuild.CheckConfig(f.stage.config)))
	return errors.Join(problems...)
}

func (f *File) buildStage(ctx context.Context, s *stage, log io.Writer) error {
	if s.base != nil {
		s.builder = s.base.builder.Fork()
	}
	var label string
	if len(f.stages) > 1 {
		label = cmp.Or(s.Name, "stage-"+strconv.Itoa(s.index)) + " "
	}
	if label != "" && len(s.steps) > 0 {
		fmt.Fprintf(log, "[%s0/%d] FROM %s\n", label, len(s.steps), s.image)
	}
	for i, step := range s.steps {
		fmt.Fprintf(log, "[%s%d/%d] %s\n", label, i+1, len(s.steps), step.Command)
		for _, notice := range step.notices {
			fmt.Fprintln(log, notice)
		}
		if step.do == nil {
			continue
		}
		f.closeExcept(ctx, append(step.sources, s)...)
		s.builder.Config = step.config
		if err := step.do(ctx, s.builder); err != nil {
			return f.at(step.Location(), err)
		}
	}
	s.builder.Config = s.config
	return nil
}

// closeExcept deletes the workspaces of the other stages, which keep their files as saves.
func (f *File) closeExcept(ctx context.Context, used ...*stage) {
	for _, s := range f.needed {
		if s.builder != nil && !slices.Contains(used, s) {
			s.builder.Close(ctx)
		}
	}
}
