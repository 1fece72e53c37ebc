//go:build !unix

package taskio

import "os"

// pipeHasData assumes that a pipe holds data, where it cannot be polled.
func pipeHasData(*os.File) bool { return true }
