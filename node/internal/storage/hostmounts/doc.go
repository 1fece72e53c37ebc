// Package hostmounts keeps a hung file system, such as an NFS share without its server,
// from holding up anything but the tasks that mount it.
//
// A call into such a file system cannot be cancelled. So a probe goes first, on a goroutine
// that nobody has to wait for. While it has not returned, attempts that need the file system
// are postponed, running ones say what they wait for, and the cluster's status names it.
//
// An attempt is also postponed if its host lacks a mount's source or the working directory, and
// another node has them. A server asks the nodes, because workers do not call each other.
// So is one whose share is not mounted: see expected.
//
// At most one probe is in flight for each mount of the host, whatever paths the tasks name,
// and at most maxProbes in each of the two Probers. A stuck one outlives the node. Each running attempt with
// mounts has a goroutine. The lock is a leaf, and is not held during a probe.
package hostmounts
