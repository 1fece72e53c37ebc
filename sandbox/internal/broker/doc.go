// Package broker makes the system calls that a task's seccomp filter passes to the node: it opens netlink
// sockets, sets the setgid bit of directories, and sets long ACLs. It runs in the node, as root.
//
// # Invariants
//
//   - It never lets the task continue a call, because another thread could have changed the arguments.
//   - It changes files only on a thread that has the task's user and no capability.
//   - What it gives a task is bounded by the task's memory limit, and its rate of calls by a constant.
//   - A Broker has one goroutine, which ends with Stop. A call into a file system that hangs keeps only its own thread.
package broker
