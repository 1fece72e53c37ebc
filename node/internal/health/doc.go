// Package health finds what is wrong with a cluster now, for its status and its metrics.
//
// A problem is derived on request and never stored, so it ends with its cause. Most
// facts come from the replicated state. What only one server knows, such as whether
// its backup failed, is in that server's report, which the responding server fetches.
// The checks are pure functions of these facts and of what the caller may see.
//
// The leader runs one goroutine, which emits an event for a lasting problem whose cause
// has none. Service.mu is held while reports are fetched, so that concurrent requests
// share one round of calls.
package health
