// Package jobsocket lets a task list, submit and cancel Slurm jobs as its owner, without a credential.
//
//	task ── HTTP on a Unix socket ──> its node ── attempt.Method ──> a server ── in process ──> the API
//
// The node only relays (relay.go). The server knows the caller from the attempt that the node runs,
// and decides everything:
//
//   - routes.go has the few routes that are served, and the jobs that each may name;
//   - caller.go gives the request its owner's present roles, unless that owner's access was ended;
//   - fields.go has the fields that a new job may set, and taskspec keeps its grants within the parent's;
//   - the state machine refuses a job whose parent no longer runs.
//
// Each socket has one goroutine, and one for each of its connections. They end with the attempt.
package jobsocket
