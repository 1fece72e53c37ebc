// Package api is the API that every node serves: over HTTP, and for
// submissions over the SDK's pipelined RPC as well.
//
// This package has the exported contract, the listener, and the list of resources
// (resources.go). Each resource is a package in internal, on the server of
// internal/core. Every transport authenticates, rate-limits, authorizes and audits
// through package pipeline.
//
// Invariants:
//   - Nothing is served without a principal and a rule that allows it, but the
//     operations that the policy calls public.
//   - Every spec is held against the cluster's rules of grants, by whichever way
//     it comes.
//   - Every answer that is not a success is an RFC 9457 problem with a type of
//     client's codes; 429 and 503 carry Retry-After. A panic answers internal
//     and says nothing of its cause.
//   - Every mutation and every refusal is audited. A mutation starts only when
//     the audit has room and works; its outcome is recorded before its answer
//     is written. Reads that succeed are not recorded. Over the RPC one record
//     stands for the requests that were read together (see fastFlush), and is
//     written with the last one's outcome.
//   - Nothing outlives its credential or role for long: both are checked again
//     for every group of requests of a session and of lines of a stream, and once
//     a second for idle sessions and other long requests, except a restore.
//   - A request ID goes with every command, so that the Backend may try again.
//     With an Idempotency-Key it is a SHA-256 of principal, operation and key,
//     and of the change itself where something is changed that is there already;
//     without one it is random. The state remembers the IDs of commands that
//     took effect, not their bodies: a key that comes again with another spec is
//     a conflict as long as this node still has the first task.
//   - Bounded: header, URL, body, depth, line, lines in flight, requests at a
//     time (long ones separately; a session is one), requests and bytes of a
//     session without an answer, principals and rates, and every wait.
//
// Goroutines: those of a TLS listener, which end with its Close; see also core and taskapi.
// Locks: tlsListener.mu and connections.mu, neither taken under the other.
package api
