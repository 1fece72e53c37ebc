// Package private has the rules for files that should not reach others unasked: the list of
// well-known stores of credentials, which are refused or left out, and a wider guess for warnings.
package private

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

var (
	credentialExtensions = []string{".token", ".key", ".pem"}

	// markers are hidden, but are in many projects and hold no credentials.
	markers = []string{".dockerignore", ".DS_Store", ".editorconfig", ".gitattributes", ".gitignore", ".gitkeep", ".holdfastignore", ".snakemake_timestamp"}
)

// Name reports whether the last element of a path is hidden or usual for a credential.
func Name(base string) bool {
	hidden := strings.HasPrefix(base, ".") && !slices.Contains(markers, base)
	return hidden || slices.Contains(credentialExtensions, path.Ext(base)) || slices.Contains(stores().SSHKeys, base)
}

// Rule judges the entries of one directory tree.
type Rule struct{ byMode bool }

// Beside returns the rule for a tree, given some of its ordinary files and directories. If
// only the owner can read even those, as with a umask of 077, permissions tell nothing.
func Beside(ordinary ...string) Rule {
	return Rule{byMode: slices.ContainsFunc(ordinary, func(file string) bool {
		info, err := os.Stat(file)
		return err == nil && othersCanRead(info)
	})}
}

func othersCanRead(info fs.FileInfo) bool { return info.Mode()&0o044 != 0 }

// Matches reports whether an entry, with everything below it, looks private: by its Name,
// or because only its owner can read it.
func (r Rule) Matches(info fs.FileInfo) bool {
	return Name(info.Name()) || r.byMode && !othersCanRead(info)
}

// Find returns the outermost entries of dir that look private and are not ignored, as paths
// from dir with forward slashes. It skips what it cannot read.
func Find(dir string, followLinks bool, ignored func(name string, isDir bool) bool) []string {
	ordinary := []string{dir}
	children, _ := os.ReadDir(dir)
	for _, child := range children {
		ordinary = append(ordinary, filepath.Join(dir, child.Name()))
	}
	f := finder{rule: Beside(ordinary...), top: dir, stat: os.Lstat, ignored: ignored}
	if followLinks {
		f.stat = os.Stat
	}
	top, err := os.Stat(dir)
	if err != nil {
		return nil
	}
	return f.walk(".", []fs.FileInfo{top}, false)
}

// List quotes the first of some names for a warning.
func List(names []string) string {
	const shown = 20
	var quoted []string
	for _, name := range slices.Sorted(slices.Values(names))[:min(shown, len(names))] {
		quoted = append(quoted, fmt.Sprintf("%.200q", name))
	}
	text := strings.Join(quoted, ", ")
	if len(names) > shown {
		text += fmt.Sprintf(" and %d others", len(names)-shown)
	}
	return text
}

// Advice lists some credentials, and says how an ignore file decides about them.
func Advice(names []string, ignoreFile string) string {
	return fmt.Sprintf("%s: for each, add a line such as %q to %s to leave it out, or %q to include it", List(names), names[0], ignoreFile, "!"+names[0])
}

type finder struct {
	rule    Rule
	top     string
	stat    func(string) (fs.FileInfo, error)
	ignored func(name string, isDir bool) bool
}

// walk returns the matches below dir. In a private directory it stops at the first file, which
// shows that the directory is neither empty nor ignored file by file.
func (f finder) walk(dir string, ancestors []fs.FileInfo, inPrivate bool) (found []string) {
	children, _ := os.ReadDir(filepath.Join(f.top, dir))
	for _, child := range children {
		name := path.Join(dir, child.Name())
		info, err := f.stat(filepath.Join(f.top, name))
		if err != nil || f.ignored(name, info.IsDir()) {
			continue
		}
		var below []string
		matches := inPrivate || f.rule.Matches(info)
		loops := slices.ContainsFunc(ancestors, func(a fs.FileInfo) bool { return os.SameFile(a, info) })
		if info.IsDir() && !loops {
			below = f.walk(name, append(slices.Clip(ancestors), info), matches)
		}
		if matches && (info.Mode().IsRegular() || len(below) > 0) {
			below = []string{name}
		}
		found = append(found, below...)
		if inPrivate && len(found) > 0 {
			break
		}
	}
	return found
}
