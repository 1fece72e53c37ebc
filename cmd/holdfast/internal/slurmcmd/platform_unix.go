//go:build unix

package slurmcmd

import (
	"os"
	"syscall"
)

// execInJob hands over to a job's own version of a command. A script that resets its PATH ends up here.
func execInJob(program string, args []string) error {
	return syscall.Exec(program, append([]string{program}, args...), os.Environ())
}

func umask() int {
	mask := syscall.Umask(0o077)
	syscall.Umask(mask)
	return mask
}
