package sandbox

import (
	"os"

	"holdfast/sandbox/internal/linux"
)

// RemoveTree removes a name in a directory with all that is below it. Unlike
// os.RemoveAll, it needs two descriptors however deep the tree is. It follows no link.
func RemoveTree(parent *os.Root, name string) error { return linux.RemoveTree(parent, name) }

// ForceRemoveTree is RemoveTree that also empties the caller's read-only directories.
func ForceRemoveTree(dir *os.Root, name string) error { return linux.ForceRemoveTree(dir, name) }
