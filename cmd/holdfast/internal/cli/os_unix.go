//go:build unix

package cli

import (
	"io/fs"
	"os"
	"syscall"
)

const HomeVariable = "HOME"

// openToOthers reports whether anyone but the owner has access to a file.
func openToOthers(perm fs.FileMode) bool { return perm&0o077 != 0 }

func ownedByUserOrRoot(info fs.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && (st.Uid == 0 || int(st.Uid) == os.Getuid())
}

// PrepareConsole has work to do only on Windows.
func PrepareConsole() {}
