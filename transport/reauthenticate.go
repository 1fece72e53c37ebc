package transport

// Reauthenticate replaces every connection between nodes, so that each peer is
// verified against the current roots. Open streams, kept or not, get Limits.Drain to finish.
func (m *Mux) Reauthenticate() {
	now := m.cfg.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.conns {
		c.distrusted = true
		if c.peer != "" && c.closeAt.IsZero() {
			c.retireAt, c.closeAt = now, now.Add(m.cfg.Limits.Drain)
		}
	}
}
