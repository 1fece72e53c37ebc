package dockerfile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"

	"holdfast/client"
	"holdfast/internal/imagebuild"
)

// source gives the files for a step of a builder.
type source func(context.Context, *imagebuild.Builder) imagebuild.Files

// planSource selects files from a stage, an image or, if from is empty, the context.
func (r *run) planSource(from string, selection client.FileSelection) (source, error) {
	if err := checkPatterns(selection.Exclude); err != nil {
		return nil, fmt.Errorf("--exclude: %w", err)
	}
	if from == "" {
		_, err := r.files.match(selection.Path)
		return func(context.Context, *imagebuild.Builder) imagebuild.Files { return r.files.files(selection) }, err
	}
	s, err := r.findSource(r.current, from)
	r.step.sources = append(r.step.sources, s)
	return func(ctx context.Context, _ *imagebuild.Builder) imagebuild.Files {
		return s.builder.Files(ctx, selection)
	}, err
}

// planCopied is planSource for files that stay in the stage. Any later stage may copy them on.
func (r *run) planCopied(from string, selection client.FileSelection) (source, error) {
	planned, err := r.planSource(from, selection)
	if err == nil && from == "" {
		err = r.files.checkCredentials(selection)
	}
	return planned, err
}

func (r *run) planCopy(c *instructions.CopyCommand) error {
	var sources []source
	for _, name := range c.SourcePaths {
		if isURL(name) {
			return errors.New("COPY cannot download: use ADD")
		}
		source, err := r.planCopied(c.From, client.FileSelection{Path: name, Parents: c.Parents, Exclude: c.ExcludePatterns})
		if err != nil {
			return err
		}
		sources = append(sources, source)
	}
	return r.planPlacing(&c.SourcesAndDest, imagebuild.Copy{Chmod: c.Chmod, Chown: c.Chown}, sources, nil)
}

func (r *run) planAdd(c *instructions.AddCommand) error {
	if err := checkAdd(c); err != nil { // now with its variables
		return err
	}
	if c.Checksum != "" && (len(c.SourcePaths) != 1 || !isURL(c.SourcePaths[0])) {
		return errors.New("ADD --checksum needs a single URL")
	}
	var sources []source
	var downloads []*imagebuild.Download
	for _, name := range c.SourcePaths {
		var plain source
		var err error
		if isURL(name) {
			var d *imagebuild.Download
			d, err = r.grants.NewDownload(name, c.Checksum)
			downloads = append(downloads, d)
			plain = func(_ context.Context, b *imagebuild.Builder) imagebuild.Files { return d.Files(b) }
		} else {
			plain, err = r.planCopied("", client.FileSelection{Path: name, Exclude: c.ExcludePatterns})
		}
		if err != nil {
			return err
		}
		unpack := !isURL(name)
		if c.Unpack != nil {
			unpack = *c.Unpack
		}
		sources = append(sources, func(ctx context.Context, b *imagebuild.Builder) imagebuild.Files {
			files := plain(ctx, b)
			files.Unpack = unpack
			return files
		})
	}
	return r.planPlacing(&c.SourcesAndDest, imagebuild.Copy{Chmod: c.Chmod, Chown: c.Chown}, sources, downloads)
}

// planPlacing plans what COPY and ADD have in common.
func (r *run) planPlacing(c *instructions.SourcesAndDest, step imagebuild.Copy, sources []source, downloads []*imagebuild.Download) error {
	step.Dest = c.DestPath
	if err := errors.Join(imagebuild.CheckChmod(step.Chmod), c.ExpandRaw(r.expandDocument)); err != nil {
		return err
	}
	isRoot := slices.Contains([]string{"", "0", "0:0", "root", "root:root"}, step.Chown)
	if !isRoot && !r.grants.HasUsers() {
		r.notice("--chown has no effect on the native runtime, whose one user owns every file: to keep owners, pass --runtime gvisor")
	}
	r.step.do = func(ctx context.Context, b *imagebuild.Builder) error {
		for _, d := range downloads {
			defer d.Close()
		}
		for _, source := range sources {
			step.Files = append(step.Files, source(ctx, b))
		}
		for _, document := range c.SourceContents {
			content := io.NewSectionReader(strings.NewReader(document.Data), 0, int64(len(document.Data)))
			step.Files = append(step.Files, imagebuild.File(document.Path, 0o644, content))
		}
		return b.Copy(ctx, step)
	}
	return nil
}
