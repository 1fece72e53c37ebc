//go:build !linux

package blob

import "os"

func exposeMappedWrites(*os.File) {}
