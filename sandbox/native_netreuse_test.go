package sandbox

import (
	"net"
	"os"
	"testing"
	"time"
)

func TestNetworkGoesOnlyToItsOwner(t *testing.T) {
	for _, c := range []struct {
		left, asks string
		want       bool
	}{{"ada", "ada", true}, {"ada", "bob", false}, {"ada", "", false}, {"", "", false}} {
		ns, err := os.Open(os.DevNull)
		mustDo(t, err)
		n := &networks{stay: time.Hour}
		n.keep(c.left, ns)
		if got := n.take(c.asks) != nil; got != c.want {
			t.Errorf("%q gets the namespace of %q: %t", c.asks, c.left, got)
		}
		n.rest.Stop()
		ns.Close()
	}
}

// The node may still hold the proxy's listener, and a gateway leaves its route behind.
func TestNetworkWithTheNodesSocketsIsNotUsedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		proxy func(net.Listener)
		kept  int
	}{"plain": {nil, 1}, "proxy": {func(l net.Listener) { l.Close() }, 0}} {
		r := ownerRuntime(t, 0, "ann")
		gone(t, r, Spec{Owner: "ann", Proxy: c.proxy}, "network")
		r.networks.mu.Lock()
		kept := len(r.networks.idle)
		r.networks.mu.Unlock()
		if kept != c.kept {
			t.Errorf("%s: %d namespaces are kept, want %d", name, kept, c.kept)
		}
	}
}
