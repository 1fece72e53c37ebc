// Package netns sets up a sandbox's network namespace from the node: its routes, the link of a gVisor guest,
// and the BPF programs that steer connections to a gateway and hold their handshakes.
//
// # Invariants
//
//   - A function that opens a socket or changes a device acts on the calling thread's namespace. Call it within Do.
//   - Nothing here connects a namespace to the host's. Only the owner of a socket passes traffic on.
//   - Packets are untrusted, because root in a guest can send any.
package netns
