package sysfiles

import (
	"os"
	"path"
)

// loopback has the attributes that lo has on every machine. See the kernel's sysfs-class-net.
var loopback = map[string]string{
	"addr_len": "6", "address": "00:00:00:00:00:00", "broadcast": "00:00:00:00:00:00", "carrier": "1", "flags": "0x9",
	"ifindex": "1", "iflink": "1", "mtu": "65536", "operstate": "unknown", "type": "772", "uevent": "INTERFACE=lo\nIFINDEX=1",
}

// WriteLoopback gives a /sys its class/net, with only lo. That is a link into the
// directory devices, because UCX ignores other entries.
func WriteLoopback(sys *os.Root, devices string) error {
	dir := path.Join(devices, "virtual/net/lo")
	for _, name := range []string{dir, "class/net"} {
		if err := sys.MkdirAll(name, 0o755); err != nil {
			return err
		}
	}
	for name, text := range loopback {
		if err := sys.WriteFile(path.Join(dir, name), []byte(text+"\n"), 0o444); err != nil {
			return err
		}
	}
	return sys.Symlink("../../"+dir, "class/net/lo")
}
