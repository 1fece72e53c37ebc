// Package hostgroups compares the groups of a bound host account with those that a node's host gives it.
//
// With sandbox.account_check_groups, each attempt waits for a lookup and loses the other groups.
// Without it, one goroutine looks accounts up in the background, and reports the bindings that
// are out of date. A server knows all bindings, and a worker those whose tasks it has run.
//
// Each attempt also gets the names of the host's users and groups, from a list that the node keeps.
//
// At most one lookup is in flight for an account, and one for that list. The locks are leaves, and are not held during one.
package hostgroups
