//go:build linux && !clientonly

package nodecmd

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
)

const devAnyPort = "127.0.0.1:0"

// devAddressFile, in a dev node's data directory, has its last address. Saved variables
// such as E2B_API_URL name that.
const devAddressFile = "dev-address"

func rememberDevAddress(data, address string) {
	_ = os.WriteFile(filepath.Join(data, devAddressFile), []byte(address), 0o600) // otherwise the port changes
}

// devAddress returns the last port on loopback if that is free, and otherwise asks for any.
func devAddress(data string) string {
	text, _ := os.ReadFile(filepath.Join(data, devAddressFile)) // there is none at first
	last, err := netip.ParseAddrPort(string(text))
	if err != nil || last.Addr().String() != "127.0.0.1" {
		return devAnyPort
	}
	tcp, err := net.Listen("tcp", last.String())
	if err != nil {
		return devAnyPort
	}
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", last.String())
	if err != nil {
		return devAnyPort
	}
	defer udp.Close()
	return last.String()
}
