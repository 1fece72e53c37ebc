// Package taskpipe runs tasks for a parent process, which writes requests and reads
// responses as lines of JSON. The Python package uses it, and so gets the CLI's
// profiles, sessions, failover and transfers.
//
// The first response has the protocol's version. Then each submitted key gets one final
// response, unless it was cancelled. When the requests end, the unfinished tasks are
// cancelled, because nobody is left to take their results.
//
// Serve runs one goroutine that submits and cancels, one that waits, and a few that
// download. Another reads the requests, and ends only with them. Its locks are leaves.
package taskpipe
