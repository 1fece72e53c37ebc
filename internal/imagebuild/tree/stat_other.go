//go:build !unix

package tree

import "io/fs"

// modeOf makes every file executable, as Docker does on Windows.
func modeOf(info fs.FileInfo) fs.FileMode { return info.Mode().Perm()&0o755 | 0o111 }

func ownerOf(fs.FileInfo) (uid, gid int) { return 0, 0 }

func identify(fs.FileInfo) fileID { return fileID{} }
