package transport

import "slices"

// PeerAddrs returns, by node ID, the sorted remote addresses of all connections
// with nodes that respond. Nodes dial from the socket that they listen on.
func (m *Mux) PeerAddrs() map[string][]string {
	var conns []*Conn
	m.mu.Lock()
	for c := range m.conns {
		if c.peer != "" && c.class.Mutual() && !c.silent.Load() {
			conns = append(conns, c)
		}
	}
	m.mu.Unlock()
	addrs := map[string][]string{}
	for _, c := range conns {
		addr := c.RemoteAddr().String()
		if i, known := slices.BinarySearch(addrs[c.peer], addr); !known {
			addrs[c.peer] = slices.Insert(addrs[c.peer], i, addr)
		}
	}
	return addrs
}

// Withdraw keeps Close from announcing a shutdown, which peers would take as
// evidence against another process that has the same node ID.
func (m *Mux) Withdraw() { m.withdrawn.Store(true) }
