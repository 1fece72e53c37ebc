package sandbox

import (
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
