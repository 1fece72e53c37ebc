package fsm

// ReservedBytes returns how much of its node's memory a task takes. With GuestKernel that is all
// that the sandbox's cgroup allows. Replicas must agree on it, so another sum needs another field.
func (s *Shape) ReservedBytes() uint64 {
	if !s.GuestKernel {
		return s.MemoryBytes
	}
	return s.MemoryBytes + s.MemoryBytes/8 + 96<<20
}
