package sandbox

import (
	"errors"
	"fmt"

	"holdfast/sandbox/internal/netns"
)

// ProxyPort is the port on the sandbox's own 127.0.0.1 where Spec.Proxy listens.
const ProxyPort = 3128

// connect gives Spec.Proxy and Spec.Gateway their sockets. The node holds them, so
// the sandbox needs no interface that leads out.
func (s *Sandbox) connect(spec Spec) error {
	if spec.Proxy == nil && spec.Gateway == nil {
		return nil
	}
	s.connected.Store(true)
	ns := s.findNetwork()
	if ns == nil {
		return errors.New("cannot open the sandbox's network namespace")
	}
	defer ns.Close()
	return netns.Do(ns, func() error {
		if spec.Proxy != nil {
			listener, err := netns.ListenTCP([4]byte{127, 0, 0, 1}, ProxyPort)
			if err != nil {
				return fmt.Errorf("open the proxy's socket: %w", err)
			}
			spec.Proxy(listener)
		}
		if spec.Gateway != nil {
			spec.Gateway(s.newGateway(ns))
		}
		return nil
	})
}
