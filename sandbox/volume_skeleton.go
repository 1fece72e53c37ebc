package sandbox

import (
	"maps"
	"os"
	"path"
	"slices"

	"holdfast/sandbox/internal/layout"
)

// A writable root can have the node's programs instead of an image's. Its lowest layer is
// then a skeleton that holds nothing of the host's. The system directories and /etc are
// mounted on top, read-only and unmapped, just as every other sandbox has them.

const (
	// NodeProgramsUser is the account of such a sandbox, with the IDs 1000:1000.
	NodeProgramsUser = "user"
	// NodeProgramsHome is its home directory.
	NodeProgramsHome = "/home/" + NodeProgramsUser
	// NodeProgramsBin has sudo, and the usual names of programs where the node lacks them.
	NodeProgramsBin = layout.NodeProgramsBin
)

// Skeleton maps the paths of the lowest layer that depend on the node to the targets
// of links, or to "" for a directory that is mounted.
type Skeleton map[string]string

// NodeSkeleton returns the skeleton that fits this node now.
func NodeSkeleton() Skeleton {
	s := Skeleton{"/etc": "", "/sys": ""}
	for _, dir := range layout.SystemDirs {
		if _, err := os.Lstat(dir); err == nil {
			s[dir], _ = os.Readlink(dir) // it may be no link
		}
	}
	for _, name := range []string{"python", "pip"} {
		if versioned := systemProgram(name + "3"); versioned != "" && systemProgram(name) == "" {
			s[NodeProgramsBin+"/"+name] = versioned
		}
	}
	return s
}

func systemProgram(name string) string {
	for _, dir := range []string{"/usr/local/bin/", "/usr/bin/"} {
		if _, err := os.Stat(dir + name); err == nil {
			return dir + name
		}
	}
	return ""
}

// Write creates the skeleton, with some further directories, in an empty one.
func (s Skeleton) Write(root *os.Root, dirs ...string) error {
	usual := []string{"/home", NodeProgramsHome, "/root", "/mnt", "/srv", "/var/tmp", "/opt", path.Dir(NodeProgramsBin), NodeProgramsBin}
	if err := makeDirs(root, slices.Concat(usual, dirs, s.mountPoints())); err != nil {
		return err
	}
	for name, target := range s {
		if target == "" {
			continue
		}
		if err := root.Symlink(target, name[1:]); err != nil {
			return err
		}
	}
	return replaceFile(root, layout.NodeSudoPath[1:], "")
}

func (s Skeleton) mountPoints() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(name string) bool { return s[name] != "" })
}
