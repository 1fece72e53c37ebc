package sandbox

// Stopping reports whether the sandbox has been told to end. Its processes may exit before Done is closed.
func (s *Sandbox) Stopping() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.why != ""
}

// Stopping is like Sandbox.Stopping.
func (g *Guest) Stopping() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.why != ""
}
