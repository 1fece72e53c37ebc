// Package hostgroups compares the groups of a bound host account with those that a node's host gives it.
//
// With sandbox.account_check_groups, each attempt waits for a lookup and loses the other groups.
// Without it, one goroutine looks accounts up in the background, and reports the bindings that
// are out of date. A server knows all bindings, and a worker those whose tasks it has run.
//
// Each attempt also gets the names of the host's users and groups, from a list that the node keeps.
//
// A node also records the name and home that its host first gives a bound user ID, in its data directory. If both change,
// the ID counts as reused until an admin repeats the binding. With sandbox.account_check_groups the node then refuses the
// binding's attempts, and a server suspends it for all nodes. A worker's finding affects no other node, since it may lie.
// A second goroutine makes those records for all bindings. A record outlasts its binding, which a restore may bring back.
//
// Attempts share their lookups for an account, and one is in flight for that list. The locks are leaves, and are not held during one.
package hostgroups
