//go:build !unix

package slurmcmd

import (
	"io"
	"os"
)

func execInJob(string, []string) error { return os.ErrNotExist }

func umask() int { return 0o022 }

func whileInForeground(terminal io.Reader) io.Reader { return terminal }
