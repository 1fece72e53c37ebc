package fsm

// Node is a node as it describes itself, and what the cluster knows of it.
type Node struct {
	ID           NodeID   `cbor:"1,keyasint"`
	Name         string   `cbor:"2,keyasint,omitempty"`
	Addr         string   `cbor:"3,keyasint"` // host:port, UDP for nodes and TCP for clients
	Version      string   `cbor:"4,keyasint,omitempty"`
	CPUMillis    uint32   `cbor:"5,keyasint,omitempty"` // 0 = takes no tasks
	MemoryBytes  uint64   `cbor:"6,keyasint,omitempty"`
	Labels       []Label  `cbor:"7,keyasint,omitempty"` // sorted by key
	Abilities    []string `cbor:"8,keyasint,omitempty"` // sorted
	Incarnation  uint64   `cbor:"9,keyasint"`           // one per start of the process
	FeatureLevel uint32   `cbor:"10,keyasint,omitempty"`
	Weaker       []string `cbor:"11,keyasint,omitempty"` // walls that its sandboxes do without, sorted
}

// featureLevel of a node that names none is the base level.
func (n *Node) featureLevel() uint32 { return max(n.FeatureLevel, BaseFeatureLevel) }

// NodeView is a node as readers see it.
type NodeView struct {
	Node            // as it registered; only the ID, and for removed ones the name, if it did not
	Admitted        bool
	Registered      bool // its process has been there
	Draining        bool
	Cordoned        bool
	Lost            bool
	Removed         bool
	RemovedAt       int64 // Unix ns
	UsedCPUMillis   int64 // by running and stopping attempts
	UsedMemoryBytes int64
	Running         int
	Superseded      int // attempts that are stopping

	Ephemeral bool // see TokenTerms

	// These are from its Succession. A retiring node is also Cordoned.
	Predecessor, Successor NodeID
	Retiring               bool

	Devices WorkerDevices
}

// Up reports whether the node's process runs and is not shutting down.
func (n NodeView) Up() bool { return n.Registered && !n.Lost && n.CPUMillis > 0 }

// Closed reports whether an operator keeps new work off the node.
func (n NodeView) Closed() bool { return n.Draining || n.Cordoned }
