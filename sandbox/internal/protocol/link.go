package protocol

import (
	"os"
	"path"
	"slices"

	"holdfast/sandbox/internal/linux"
)

// Link is a symbolic link at Path. Both paths are absolute.
type Link struct {
	Path   string `json:"path"`
	Target string `json:"target"`
}

// IsIn reports whether the link is in one of some directories.
func (l Link) IsIn(dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return linux.Within(l.Path, dir) })
}

// MakeIn adds the link to a tree that stands for the root. Whatever is in its place stays.
func (l Link) MakeIn(root *os.Root) {
	_ = root.MkdirAll(path.Dir(l.Path[1:]), 0o755)
	_ = root.Symlink(l.Target, l.Path[1:])
}
