// Package grade runs the security self-assessment of docs/operate/security-grade.md.
//
// One server takes a replicated lease, creates temporary principals, calls the
// servers' listeners as a client would, and asks every node to inspect itself.
// It contacts only those nodes and listeners that it starts.
//
// A check is a function that returns its evidence. Like a Go test, it stops at
// the first unmet requirement, so a check that could not finish has failed.
//
// Checks run concurrently. No goroutine outlives its run, except that a task's
// echo server lasts as long as the attempt. No two locks are held at once.
package grade
