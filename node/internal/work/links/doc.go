// Package links carries a connection from one sandbox, the user, to a port of another, the
// target, which the user's spec names as a service.
//
//	user -> egress -> Dial ==== link ====> Accept -> sessions.DialPort -> target
//
// A link is mutual TLS between two nodes (link.go), and carries one connection. It runs over
// TCP to the target's node. If that fails, as behind NAT, the same TLS runs over the bulk
// streams of a server, which sees only ciphertext (relay.go). Within one node there is no link.
//
// A link can instead join two nodes of a gang (gang.go). Package gangnet then decides who may be at
// the other end, and what the link carries. The rest of this comment is about services.
//
// Invariants:
//
//   - Each end asks a server who may be at the other (verdict.go), and trusts neither the spec
//     nor its peer. It asks again every ten seconds, and resets the connections that the new
//     verdict does not cover. While no server responds, the last verdict holds (grants.go).
//   - A connection ends cleanly only if the program at its other end has ended it so.
//   - The user's node can find out whether the server has got all that was sent (delivery.go).
//   - A slow reader holds up no other connection (window.go).
//   - Connections, handshakes, streams and large buffers count against their namespace's shares.
//
// A grant has one goroutine, a link up to three at each end, and a relayed one two on its
// server. All have ended when the feature's loop returns.
// Lock order: grant.asking, grantTable.mu. The other locks are leaves.
//
// # Rights and timers
//
//   - The server reads the user's spec and, outside its job, checks its owner's current right to
//     forward. A worker learns only about its own attempts. A user that is frozen loses its
//     connections.
//   - A connect waits for up to 90 seconds while the target starts or cannot be reached. It starts
//     a stopped workspace, and an open connection keeps that awake.
//   - A direct dial has two seconds. After a timeout the user's node goes straight through a
//     server, and probes the direct path at most once a minute.
//   - A relayed link has its own window of 512 KiB in each direction. QUIC counts unread data
//     against the whole connection, so a program that does not read would otherwise stall the
//     transfers of others.
//
// Only shares bound these connections, and not egress.max_connections or egress.max_bytes. The user's
// node counts their bytes and refusals in the attempt's result.
package links
