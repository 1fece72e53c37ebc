package docs

import (
	"fmt"
	"io/fs"
	"os"
	"path"
)

// Pages returns the text of every page below dir, by its path from there.
func Pages(dir string) (map[string]string, error) {
	files := os.DirFS(dir)
	pages := map[string]string{}
	err := fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.Name() == "node_modules": // of an example
			return fs.SkipDir
		case path.Ext(name) != ".md":
			return nil
		}
		text, err := fs.ReadFile(files, name)
		pages[name] = string(text)
		return err
	})
	if err == nil && len(pages) == 0 {
		return nil, fmt.Errorf("no pages in %s", dir)
	}
	return pages, err
}
