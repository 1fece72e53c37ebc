package transport

import "slices"

// FromWorker returns the newest connection of a class that a worker-only node has
// opened, or nil. The worker serves its streams if it has set Config.ServeDialled.
func (m *Mux) FromWorker(nodeID string, class Class) *Conn {
	m.mu.Lock()
	conns := slices.Clone(m.accepted[nodeID])
	m.mu.Unlock()
	for _, c := range slices.Backward(conns) {
		if c.class == class && c.usable() && c.PeerIsWorker() {
			return c
		}
	}
	return nil
}

func (m *Mux) servesDialled(class Class) bool {
	return m.cfg.ServeDialled && (class == RPC || class == Bulk)
}

// serveDialled serves the streams that the peer opens on a dialled connection, which
// may be older than the handlers.
func (m *Mux) serveDialled(c *Conn) {
	if !m.servesDialled(c.class) || !m.track() {
		return
	}
	go func() {
		defer m.wg.Done()
		select {
		case <-m.serving:
			m.serveStreams(c.Context(), c)
		case <-c.Context().Done():
		}
	}()
}

// CallingServers returns, by node ID, the address of each server that has a
// connection open to this node.
func (m *Mux) CallingServers() map[string]string {
	var conns []*Conn
	m.mu.Lock()
	for c := range m.conns {
		if c.accepted() && c.peer != "" && !c.silent.Load() {
			conns = append(conns, c)
		}
	}
	m.mu.Unlock()
	addrs := map[string]string{}
	for _, c := range conns {
		if !c.PeerIsWorker() {
			addrs[c.peer] = c.RemoteAddr().String()
		}
	}
	return addrs
}
