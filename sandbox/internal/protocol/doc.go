// Package protocol has the messages between the node and its children, over SOCK_SEQPACKET sockets.
//
// The node sends the launcher a Request and gets an Answer, both as JSON with descriptors beside them.
// It sends an init one Task at a time, and gets Reports, both in the host's byte order.
//
// # Invariants
//
//   - Both ends are the same build of the program, so no message is versioned or stored.
//   - The launcher never sees a command, an environment or a byte of input.
//   - InitFiles alone defines the order of an init's descriptors.
//   - Only the tests of package sandbox can set a Control.
package protocol
