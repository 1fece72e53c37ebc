package snakemake

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"holdfast/client/blob"
)

// redirectLinks prepares the links among some results for their destination. Each result moves
// by itself, so a link that was harmless where it was stored could lead to any of the user's
// files afterwards. A link must lead to something that is delivered too, and gets the way to it.
func (r *Results) redirectLinks(from *os.Root, results []int) error {
	destinations := map[string]string{} // by stored name
	extra, _ := blob.Glob(from, r.Extra)
	for _, name := range extra {
		if !blob.Within(name, ".snakemake") {
			destinations[name] = withRealParent(filepath.Join(r.Root, name))
		}
	}
	for _, i := range results {
		destinations[r.storedName(i)] = withRealParent(r.Files[i].Local)
	}
	for _, i := range results {
		if err := redirect(from, r.storedName(i), destinations); err != nil {
			return fmt.Errorf("the output %s: %w", r.Files[i].Name, err)
		}
	}
	return nil
}

// redirect rewrites the links at or below a stored name.
func redirect(from *os.Root, name string, destinations map[string]string) error {
	info, err := from.Lstat(name)
	if err != nil || info.Mode().IsRegular() {
		return err
	}
	if info.IsDir() {
		children, err := fs.ReadDir(blob.FS(from), name)
		for i := 0; err == nil && i < len(children); i++ {
			err = redirect(from, path.Join(name, children[i].Name()), destinations)
		}
		return err
	}
	text, err := from.Readlink(name)
	if err != nil {
		return err
	}
	target := destinationOf(path.Join(path.Dir(name), filepath.ToSlash(text)), destinations)
	if target == "" || filepath.IsAbs(text) {
		return fmt.Errorf("a link leads to %.200q, which is not among the job's outputs", text)
	}
	way, err := filepath.Rel(filepath.Dir(destinationOf(name, destinations)), target)
	if err != nil {
		return err
	}
	return errors.Join(from.Remove(name), from.Symlink(way, name))
}

// destinationOf returns where a stored name is delivered, or "".
func destinationOf(name string, destinations map[string]string) string {
	for top := name; top != "."; top = path.Dir(top) {
		if local, ok := destinations[top]; ok {
			return filepath.Join(local, strings.TrimPrefix(name, top))
		}
	}
	return ""
}

// withRealParent resolves the links among those parents of an absolute path that exist.
func withRealParent(file string) string {
	parent := filepath.Dir(file)
	if parent == file {
		return file
	}
	real, err := filepath.EvalSymlinks(parent)
	if err != nil {
		real = withRealParent(parent)
	}
	return filepath.Join(real, filepath.Base(file))
}
