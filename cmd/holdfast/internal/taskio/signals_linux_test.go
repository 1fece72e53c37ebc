package taskio

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestPortableConstantsMatchLinux(t *testing.T) {
	for s := unix.SIGHUP; s <= unix.SIGSYS; s++ {
		if got := linuxSignal(unix.SignalName(s)); got != int(s) {
			t.Errorf("%s = %d, want %d", unix.SignalName(s), got, s)
		}
	}
}
