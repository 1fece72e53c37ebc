package linux

import (
	"cmp"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Within says whether p is dir or below it.
func Within(p, dir string) bool {
	return p == dir || strings.HasPrefix(p, dir+"/")
}

// WithinAny reports whether a path is one of the directories or below one.
func WithinAny(name string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return Within(name, dir) })
}

// ReadText returns a file's content without surrounding space, or "" after an error.
func ReadText(file string) string {
	b, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// ReadNumber returns the number in a file, or 0 after an error.
func ReadNumber(file string) int {
	n, _ := strconv.Atoi(ReadText(file))
	return n
}

// WithRoot opens a directory for the duration of use.
func WithRoot(dir string, use func(*os.Root) error) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return use(root)
}

// WriteFiles creates files, and their parents, below a directory.
func WriteFiles(root *os.Root, dir string, files map[string]string) error {
	for name, text := range files {
		name = path.Join(dir, name)
		if err := cmp.Or(root.MkdirAll(path.Dir(name), 0o755), root.WriteFile(name, []byte(text), 0o444)); err != nil {
			return err
		}
	}
	return nil
}
