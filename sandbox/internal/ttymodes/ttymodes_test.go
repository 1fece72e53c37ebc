package ttymodes

import (
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sys/unix"
)

// Whatever follows the end of the modes changes nothing, and no bytes make apply panic.
func FuzzApply(f *testing.F) {
	f.Add([]byte{0, 0, 0, 0, ssh.ECHO, 0, 0, 0, 1})
	f.Add([]byte{ssh.ECHO, 0})
	f.Fuzz(func(t *testing.T, rest []byte) {
		apply(new(unix.Termios), rest)
		got := unix.Termios{Lflag: unix.ECHO | unix.ISIG}
		got.Cc[unix.VINTR] = 3
		want := unix.Termios{Lflag: unix.ISIG, Iflag: unix.IUTF8}
		want.Cc[unix.VERASE] = '\b'
		apply(&got, append([]byte{
			ssh.TTY_OP_ISPEED, 0, 0, 1, 0, ssh.VERASE, 0, 0, 0, '\b', ssh.VINTR, 0, 0, 0, noCharacter, ssh.ECHO, 0, 0, 0, 0, ssh.IUTF8, 0, 0, 0, 1, 0,
		}, rest...))
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}
