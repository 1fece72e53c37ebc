// Package linux has the helpers for system calls that the sandbox's processes share: threads, descriptors,
// mounts, /proc, seccomp and Landlock. It holds no policy.
//
// # Invariants
//
//   - Every descriptor that it opens or receives is close-on-exec.
//   - A thread that changes its namespaces or credentials ends with its function, and is never the
//     process's first: see OnThread.
package linux
