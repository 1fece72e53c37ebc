// Package tokenusage counts the requests of API tokens.
//
// Each node counts in memory, and one goroutine adds its counts to the replicated
// state once a minute, so no request writes to the log. A node that stops loses
// the counts of up to a minute. The one mutex is a leaf.
//
// A week before a key expires, or for the last quarter of a shorter life, the status warns with
// token_expiring and an event is raised. It does so for a key with an active schedule, and for one
// with a life of over a day that owns a workspace or volume or was used in the last eight days.
//
// The status warns with suspended_key_used while somebody presents a suspended key. Each node remembers that in memory.
package tokenusage
