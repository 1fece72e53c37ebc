//go:build linux

package nodecmd

import (
	"net"
	"testing"
)

func TestDevLeavesAnAddressThatItCannotUse(t *testing.T) {
	taken, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	data := t.TempDir()
	for _, last := range []string{taken.LocalAddr().String(), "0.0.0.0:7700", "damaged"} {
		rememberDevAddress(data, last)
		if got := devAddress(data); got != "127.0.0.1:0" {
			t.Errorf("after %q: %s", last, got)
		}
	}
}
