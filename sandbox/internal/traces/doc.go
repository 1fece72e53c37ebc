// Package traces finds and removes what a task has left in its sandbox, so that another task can
// use that. It runs in the node, after the task's last process has been reaped.
//
//	what a task can leave              check, or reset
//	a process                          the init has no child
//	a pending signal for the init      the init discards it
//	System V objects                   the init counts them
//	files in /tmp and /dev/shm         statfs is as it was before the first task
//	the times of those, and of ptmx    reset
//	files in its volume                removed, and statfs is as it was
//	that directory's mode and times    reset
//	its xattrs, ACLs and flags         as they were
//	sockets, also in flight            the network namespace counts none
//	connections in TIME_WAIT           it has never carried a packet
//	changed streams                    each task gets new ones
//	what the node has done for it      no brokered call, command, file access, connection or signal
//	charges and counters               see cgroup.Series
//
// A terminal, a lock or a watch ends with its last descriptor, which only a process or a socket
// can hold. A task cannot make keys, mounts or POSIX message queues, nor change its init.
//
// # Invariants
//
//   - What cannot be read or reset counts as a trace.
//   - Every descriptor is opened before the first task runs, so no path of a task's is followed.
package traces
