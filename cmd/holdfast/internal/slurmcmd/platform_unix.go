//go:build unix

package slurmcmd

import (
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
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

// foregroundPoll is how often an srun in the background looks whether it may read its terminal.
const foregroundPoll = 200 * time.Millisecond

// whileInForeground lets "srun ... &" go on in an interactive shell, where a read of the terminal would stop it.
func whileInForeground(terminal io.Reader) io.Reader {
	signal.Ignore(syscall.SIGTTIN) // the read then fails with EIO
	return foregroundReader{terminal}
}

type foregroundReader struct{ terminal io.Reader }

func (r foregroundReader) Read(p []byte) (int, error) {
	for {
		n, err := r.terminal.Read(p)
		if !errors.Is(err, syscall.EIO) {
			return n, err
		}
		time.Sleep(foregroundPoll)
	}
}
