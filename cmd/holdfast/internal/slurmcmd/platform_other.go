//go:build !unix

package slurmcmd

import "os"

func execInJob(string, []string) error { return os.ErrNotExist }

func umask() int { return 0o022 }
