package sandbox

// Network is what a command can reach. Each sandbox has a network namespace of
// its own while it lives, whatever the class. The only ways out are Spec.Proxy
// and a Gateway.
type Network string

// The classes.
const (
	// NetworkLoopback has an interface lo that is up: servers and clients of one
	// command find each other.
	NetworkLoopback Network = "loopback"
	// NetworkNone has lo down, so that no packet goes anywhere, and Landlock as a
	// second wall where the kernel has it: no TCP port can be bound or dialled.
	// That wall knows neither UDP nor multipath TCP.
	NetworkNone Network = "none"
)
