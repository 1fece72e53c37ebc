// Package jobs has the parts of jobs and schedules that are not replicated: array
// and cron syntax, the leader's duty that fires schedules, and what a job's task
// gets at its start. Package fsm decides how a job advances, and package manager
// what becomes of a request.
//
// It starts no goroutines. Its only lock guards the cache of arrays' lines.
package jobs
