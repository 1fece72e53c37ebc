package sandbox

import "holdfast/sandbox/internal/loopfs"

// VolumeInodes returns how many files and directories a new volume on disk can hold.
// As in mke2fs.conf, they are denser up to 512 MiB.
func VolumeInodes(size int64) int64 { return loopfs.Inodes(size) }
