// Package launcher is the process between the node and the native sandboxes. It builds the root file system
// that they share, and for each sandbox writes a script of system calls and clones an init that runs it.
// It also enforces the deadlines, so that they hold while the node is stopped.
//
// Only sandbox.RunIfChild imports it. The node talks to it through package protocol.
//
// # Invariants
//
//   - It is root of its own user namespace and nobody on the host. After its start, it no longer sees the host's files.
//   - It never sees a task's command, environment or input.
//   - It is PID 1 of its pid namespace, so its exit kills every sandbox. It exits when the node
//     closes its socket, and when it cannot enforce a deadline.
//   - Its first thread serves one request at a time. Inits inherit that thread's seccomp filter and
//     time namespace, and die with it.
//   - Whatever can be decided before the clone is decided here. The files in testdata/golden list the
//     steps of each kind of sandbox, and every seccomp and Landlock rule.
package launcher
