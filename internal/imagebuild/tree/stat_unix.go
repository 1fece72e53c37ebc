//go:build unix

package tree

import (
	"io/fs"
	"syscall"
)

func modeOf(info fs.FileInfo) fs.FileMode { return info.Mode() }

func ownerOf(info fs.FileInfo) (uid, gid int) {
	st := info.Sys().(*syscall.Stat_t)
	return int(st.Uid), int(st.Gid)
}

func identify(info fs.FileInfo) fileID {
	if st := info.Sys().(*syscall.Stat_t); st.Nlink > 1 {
		return fileID{uint64(st.Dev), uint64(st.Ino)}
	}
	return fileID{}
}
