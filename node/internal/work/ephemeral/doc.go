// Package ephemeral removes ephemeral and replaced workers from the cluster.
//
// A worker that stops, or has been idle, asks the leader to release it. The leader stores the
// worker's logs, and removes it only if nothing would be lost. A worker that cannot be released
// in time just exits, so that its files are still there if its machine only restarts.
//
// One leader duty removes the workers that never ask: those that stay lost, and those that a CA
// rotation or the feature level has left behind. It announces what is lost with them. It counts
// on its own monotonic clock from the start of its term, so neither a wrong clock nor an outage
// of the servers can remove a worker early. Another duty keeps the records of package pools.
//
// A third duty releases a retiring worker once it holds nothing, and only while its successor takes tasks.
package ephemeral
