package fsm

// Resources is an amount of everything that nodes offer and quotas limit. A task has three:
// its Reservation on its node, its Charge against its quota, and its Share in fair share.
type Resources struct {
	CPUMillis, MemoryBytes, DiskBytes int64
	Devices                           Devices
	Sharers                           Sharers // only in a reservation
}

// Plus adds o so many times. The result may have negative numbers.
func (r Resources) Plus(o Resources, times int64) Resources {
	r.CPUMillis += times * o.CPUMillis
	r.MemoryBytes += times * o.MemoryBytes
	r.DiskBytes += times * o.DiskBytes
	r.Sharers = r.Sharers.plus(o.Sharers, times)
	if o.Devices != "" {
		r.Devices = r.Devices.Plus(o.Devices, times)
	}
	return r
}

// Covers reports whether r has enough of everything that is wanted. It may be overdrawn in the rest.
func (r Resources) Covers(wanted Resources) bool {
	return wanted.CPUMillis <= max(r.CPUMillis, 0) &&
		wanted.MemoryBytes <= max(r.MemoryBytes, 0) &&
		wanted.DiskBytes <= max(r.DiskBytes, 0) &&
		(wanted.Devices == "" || r.Devices.Lacks(wanted.Devices) == "")
}

// IsWorkspace reports whether the shape is that of a durable workspace: see Bursting.
func (s *Shape) IsWorkspace() bool { return s.BurstCPUMillis != 0 }

// Reservation returns what a running task takes of its node.
func (s *Shape) Reservation() Resources {
	return Resources{CPUMillis: int64(s.CPUMillis), MemoryBytes: int64(s.ReservedBytes()), DiskBytes: s.DiskBytes, Devices: s.Devices, Sharers: s.Sharing.count()}
}

// Charge returns what a running task counts against its quota: what its user has asked for.
// That includes a workspace's limits, and leaves out gVisor's own memory.
func (s *Shape) Charge() Resources {
	return Resources{
		CPUMillis:   int64(max(s.CPUMillis, s.BurstCPUMillis)),
		MemoryBytes: int64(max(s.MemoryBytes, s.BurstMemoryBytes)),
		Devices:     s.chargedDevices(),
	}
}

// Charged returns the CPUs and memory of Charge.
func (s *Shape) Charged() (cpuMillis, memoryBytes int64) {
	charge := s.Charge()
	return charge.CPUMillis, charge.MemoryBytes
}

// Share returns the part of Charge that counts in fair share.
func (s *Shape) Share() Resources { return shareOf(s.Charge(), s.Reservation()) }

// shareOf leaves out the CPUs and memory of a workspace that does not reserve them. Even its few
// reserved bytes must not count, or its owner would lose every tie for a single place.
func shareOf(charge, reservation Resources) Resources {
	charge.Devices = reservation.Devices // each unit counts once
	if reservation.CPUMillis < charge.CPUMillis {
		return Resources{Devices: charge.Devices}
	}
	return charge
}

// Charge returns what counts against the namespace's quota.
func (u NamespaceUsage) Charge() Resources {
	return Resources{CPUMillis: u.CPUMillis, MemoryBytes: u.MemoryBytes, Devices: u.Devices}
}

// Plus adds a charge so many times.
func (u NamespaceUsage) Plus(charge Resources, times int64) NamespaceUsage {
	sum := u.Charge().Plus(charge, times)
	u.CPUMillis, u.MemoryBytes, u.Devices = sum.CPUMillis, sum.MemoryBytes, sum.Devices
	return u
}

// Total returns all that the worker offers.
func (w *WorkerView) Total() Resources {
	return Resources{CPUMillis: w.TotalCPUMillis, MemoryBytes: w.TotalMemoryBytes, DiskBytes: w.Disk.TotalBytes, Devices: w.Devices.Total}
}

// Take counts one attempt's reservation, or with -1 undoes that.
func (w *WorkerView) Take(reservation Resources, sign int64) {
	w.FreeCPUMillis -= sign * reservation.CPUMillis
	w.FreeMemoryBytes -= sign * reservation.MemoryBytes
	w.Disk.UsedBytes += sign * reservation.DiskBytes
	w.Devices.Used.add(reservation, sign)
	w.Sharers = w.Sharers.plus(reservation.Sharers, sign)
	w.FreeSlots -= int(sign)
	w.Running += int(sign)
}

// Idle returns the worker as it would be without any attempt.
func (w *WorkerView) Idle() WorkerView {
	idle := *w
	idle.FreeCPUMillis, idle.FreeMemoryBytes = w.TotalCPUMillis, w.TotalMemoryBytes
	idle.Disk.UsedBytes = 0
	idle.Sharers = Sharers{}
	idle.Devices.Used = DeviceUse{}
	idle.FreeSlots = max(1, w.FreeSlots+w.Running)
	idle.Running, idle.CPULimitMillis = 0, 0
	return idle
}

// Preemptions counts preempted attempts.
type Preemptions struct {
	Count      int64 `cbor:"1,keyasint,omitempty"`
	LostMillis int64 `cbor:"2,keyasint,omitempty"` // the part of their time that no checkpoint has kept
}

// LostSeconds returns LostMillis in seconds.
func (p Preemptions) LostSeconds() float64 { return float64(p.LostMillis) / 1000 }

func (p Preemptions) plus(o Preemptions) Preemptions {
	return Preemptions{p.Count + o.Count, p.LostMillis + o.LostMillis}
}

// With counts so many running tasks of a shape.
func (u NamespaceUsage) With(s *Shape, times int64) NamespaceUsage {
	if s.Preemptible {
		u.Preemptible = u.Preemptible.Plus(s.Charge(), times)
	}
	return u.Plus(s.Charge(), times)
}

// ReservedBytes returns how much of its node's memory a task takes. With GuestKernel that is all
// that the sandbox's cgroup allows. Replicas must agree on it, so another sum needs another field.
func (s *Shape) ReservedBytes() uint64 {
	if !s.GuestKernel {
		return s.MemoryBytes
	}
	return s.MemoryBytes + s.MemoryBytes/8 + 96<<20
}
