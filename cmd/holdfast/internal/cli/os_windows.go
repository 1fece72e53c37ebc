package cli

import (
	"io/fs"
	"os"

	"golang.org/x/sys/windows"
)

const HomeVariable = "USERPROFILE"

// PrepareConsole turns on escape sequences, which the classic console otherwise prints literally.
func PrepareConsole() {
	for _, f := range []*os.File{os.Stdout, os.Stderr} {
		var mode uint32
		if console := windows.Handle(f.Fd()); windows.GetConsoleMode(console, &mode) == nil {
			_ = windows.SetConsoleMode(console, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING)
		}
	}
}

// openToOthers cannot tell: ACLs control access, and every writable file has mode 0666.
func openToOthers(fs.FileMode) bool { return false }

// ownedByUserOrRoot trusts no local socket, because no node runs on Windows.
func ownedByUserOrRoot(fs.FileInfo) bool { return false }
