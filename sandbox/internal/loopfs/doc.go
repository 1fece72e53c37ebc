// Package loopfs keeps an ext4 file system in a file, and mounts it through a loop device. It runs in the node.
//
// # Invariants
//
//   - A mount is detached, so it appears nowhere on the host. Its loop device goes with its last mount.
//   - A named file exists only once it is completely formatted.
//   - The caller locks a named file with LockImage before it mounts it, because a second mount would corrupt it.
package loopfs
