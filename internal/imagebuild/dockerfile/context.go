package dockerfile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"holdfast/client"
	"holdfast/internal/imagebuild"
	"holdfast/internal/imagebuild/tree"
	"holdfast/internal/private"
	"holdfast/internal/textfile"
)

// Context is the directory that COPY reads. No link leads out of it.
type Context struct {
	tree       *tree.Tree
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
	if err = cmp.Or(checkPatterns(patterns), err); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	root, err := os.OpenRoot(dir)
	return &Context{&tree.Tree{Root: root, Ignore: ignore}, filepath.Base(name)}, err
}

// Close releases the directory.
func (c *Context) Close() error { return c.tree.Root.Close() }

// match returns what a source of COPY stands for, without ignored files.
func (c *Context) match(source string) ([]string, error) {
	names, err := c.tree.Match(source)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s is not in %s, or %s excludes it", source, c.tree.Root.Name(), c.ignoreFile)
	}
	return names, err
}

// checkCredentials refuses a source that would bring credentials into the image, unless it or the ignore file names them.
func (c *Context) checkCredentials(s client.FileSelection) error {
	files := private.Local(c.tree.Root.Name(), false)
	namesStore := !tree.HasWildcard(s.Path) || private.IsStore("/", strings.TrimRight(s.Path, ".*")) // as .env* does
	var found []string
	err := c.tree.Walk(s, func(name string, isSource bool) {
		isNamed := isSource && namesStore
		if !isNamed && files.HasCredentials(name) && !private.Decides(c.tree.Ignore, name) {
			found = append(found, name)
		}
	})
	if len(found) > 0 {
		return fmt.Errorf("%s has files that usually hold credentials, which everybody in the namespace could read in the image: %s", s.Path, private.Advice(found, c.ignoreFile))
	}
	return err
}

func (c *Context) files(s client.FileSelection) imagebuild.Files {
	return imagebuild.Files{Archive: func(w io.Writer) error { return c.tree.Pack(w, s) }}
}

// checkPatterns compiles each pattern, which a matcher does only when it gets to it.
func checkPatterns(patterns []string) error {
	for _, pattern := range patterns {
		if _, err := patternmatcher.MatchesOrParentMatches("name", []string{strings.TrimPrefix(pattern, "!")}); err != nil {
			return fmt.Errorf("%q: %w", pattern, err)
		}
	}
	return nil
}
