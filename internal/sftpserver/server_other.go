//go:build !linux

package sftpserver

import (
	"errors"
	"io"
)

// Serve fails, because sandboxes run only on Linux.
func Serve(io.Reader, io.Writer, io.Writer) error { return errors.New("the SFTP server needs Linux") }
