package dockerfile

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"holdfast/client/imagebuild"
	"holdfast/client/textfile"
)

// Context is the directory that COPY reads. No link leads out of it.
type Context struct {
	root       *os.Root
	ignore     *patternmatcher.PatternMatcher
	ignoreFile string
}

// OpenContext opens a directory and reads its .dockerignore. The caller must call Close.
func OpenContext(dir string) (*Context, error) {
	return openContext(dir, filepath.Join(dir, ".dockerignore"))
}

// OpenContextFor is OpenContext for the Dockerfile at a path. If that has an ignore file of
// its own, as in Dockerfile.dockerignore, it takes the place of the directory's.
func OpenContextFor(dir, dockerfile string) (*Context, error) {
	own := dockerfile + ".dockerignore"
	if _, err := os.Stat(own); errors.Is(err, fs.ErrNotExist) {
		return OpenContext(dir)
	}
	return openContext(dir, own)
}

func openContext(dir, name string) (*Context, error) {
	text, err := textfile.ReadFile(name, MaxBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	patterns, err := ignorefile.ReadAll(strings.NewReader(string(text)))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	ignore, err := patternmatcher.New(patterns)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	root, err := os.OpenRoot(dir)
	return &Context{root, ignore, filepath.Base(name)}, err
}

// Close releases the directory.
func (c *Context) Close() error { return c.root.Close() }

// match returns what a source of COPY stands for, without ignored files.
func (c *Context) match(source string) (names []string, err error) {
	pattern := cmp.Or(path.Join("/", source)[1:], ".")
	found, err := fs.Glob(c.root.FS(), pattern)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", source, err)
	}
	for _, name := range found {
		err := c.walk(name, func(string, fs.FileInfo) error {
			names = append(names, name)
			return fs.SkipAll
		})
		if err != nil {
			return nil, err
		}
	}
	if len(names) == 0 && !strings.ContainsAny(pattern, "*?[") {
		return nil, fmt.Errorf("%s is not in %s, or %s excludes it", source, c.root.Name(), c.ignoreFile)
	}
	return names, nil
}

// walk visits what is not ignored. As in Docker, it follows only a link that is named itself.
func (c *Context) walk(top string, visit func(name string, info fs.FileInfo) error) error {
	return fs.WalkDir(c.root.FS(), top, func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		ignored, err := c.ignore.MatchesOrParentMatches(name)
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w", c.ignoreFile, err)
		case ignored && e.IsDir() && !c.ignore.Exclusions():
			return fs.SkipDir
		case ignored || e.Type()&^(fs.ModeDir|fs.ModeSymlink) != 0:
			return nil
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		return visit(name, info)
	})
}

func (c *Context) pack(out *tar.Writer, name string, info fs.FileInfo) (err error) {
	var target string
	if info.Mode().Type() == fs.ModeSymlink {
		if target, err = c.root.Readlink(name); err != nil {
			return err
		}
	}
	h, err := tar.FileInfoHeader(info, filepath.ToSlash(target))
	if err != nil {
		return err
	}
	h.Name = name
	if err := out.WriteHeader(h); err != nil || !info.Mode().IsRegular() {
		return err
	}
	f, err := c.root.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(out, f)
	return err
}

func (r *run) copy(ctx context.Context, c instructions.SourcesAndDest, chmod string) error {
	step := imagebuild.Copy{Dest: c.DestPath}
	if chmod != "" {
		mode, err := strconv.ParseUint(chmod, 8, 12)
		if err != nil {
			return fmt.Errorf("--chmod=%s is not supported: use an octal mode, such as 755", chmod)
		}
		step.Mode = new(fs.FileMode(mode))
	}
	var names []string
	for _, source := range c.SourcePaths {
		found, err := r.files.match(source)
		if err != nil {
			return err
		}
		names = append(names, found...)
	}
	step.Sources = append(step.Sources, names...)
	for _, document := range c.SourceContents {
		step.Sources = append(step.Sources, document.Path)
	}
	if err := c.ExpandRaw(r.expandDocument); err != nil {
		return err
	}
	step.Archive = func(w io.Writer) error {
		out := tar.NewWriter(w)
		for _, top := range names {
			if err := r.files.walk(top, func(name string, info fs.FileInfo) error { return r.files.pack(out, name, info) }); err != nil {
				return err
			}
		}
		for _, document := range c.SourceContents {
			if err := out.WriteHeader(&tar.Header{Name: document.Path, Mode: 0o644, Size: int64(len(document.Data)), ModTime: time.Now()}); err != nil {
				return err
			}
			if _, err := io.WriteString(out, document.Data); err != nil {
				return err
			}
		}
		return out.Close()
	}
	return r.builder.Copy(ctx, step)
}

// expandDocument replaces the variables of a here-document, in which quotes are text.
func (r *run) expandDocument(text string) (string, error) {
	lex := *r.lex
	lex.SkipProcessQuotes = true
	expanded, _, err := lex.ProcessWord(text, environment(r.variables()))
	return expanded, err
}
