//go:build !unix

package clispec

import "os"

// pipeHasData assumes that a pipe holds data, where it cannot be polled.
func pipeHasData(*os.File) bool { return true }

func isFedByRelative(os.FileInfo) bool { return false }
