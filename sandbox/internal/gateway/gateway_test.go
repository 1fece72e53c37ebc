package gateway

import (
	"net/netip"
	"testing"
)

func TestGatewaySteersOnlyLoopbackAddresses(t *testing.T) {
	g := &Gateway{forward: func([]netip.AddrPort) error { return nil }}
	for addr, valid := range map[string]bool{"127.0.0.9:80": true, "192.0.2.1:80": false, "[::1]:80": false} {
		if err := g.SetLoopback([]netip.AddrPort{netip.MustParseAddrPort(addr)}); (err == nil) != valid {
			t.Errorf("%s: %v", addr, err)
		}
	}
}

func TestOnlyAGuestsGatewayHasAnAliasOfLoopback(t *testing.T) {
	native, guest := &Gateway{}, &Gateway{forward: func([]netip.AddrPort) error { return nil }}
	for _, c := range []struct {
		gateway    *Gateway
		addr, want string
	}{{guest, "240.0.0.9:80", "127.0.0.9:80"}, {guest, "192.0.2.1:80", "192.0.2.1:80"}, {native, "240.0.0.9:80", "240.0.0.9:80"}} {
		if got := c.gateway.withoutAlias(netip.MustParseAddrPort(c.addr)); got.String() != c.want {
			t.Errorf("%s is %s, want %s", c.addr, got, c.want)
		}
	}
}
