// Package scheduler decides on the leader which worker runs which task.
//
// A plan is a function of a view of the state and of the leader's history: the same
// give the same assignments. Package fsm says whether a task fits a worker, and how
// priorities compare. The order is priority, then fair share between namespaces
// and between their users, then first come (fairshare.go). A class is a set of one
// user's queued tasks that no worker could tell apart (same priority, demands,
// constraints, abilities and placement), so one that cannot be placed is set aside
// as a whole and never holds up another. Each task goes to the worker with the lowest
// cost (placement.go). Free capacity is counted down as the plan grows: within
// one plan no worker is promised more than it has. Because the state machine
// checks each assignment again, a stale plan costs a round, never an overlap.
//
// The history adds what one view cannot tell (history.go): it reserves capacity or quota for a
// task that smaller ones keep overtaking (reserve.go), and prefers workers that
// have recently fetched a task's image and inputs. A task avoids the workers where
// it or its array has failed, and lets others pass meanwhile (elsewhere.go). A sweep that
// its owner's later tasks keep passing takes turns with them (sweeps.go).
//
// An ordinary task is planned as if the attempts that it may preempt were not there (loans.go).
// If they are in its way, the plan has an fsm.Claim with victims for it (victims.go), on the
// worker where those are cheapest (harm.go). It still takes a worker that becomes free
// (claimants.go), and what it has taken is not lent again at once (retaken.go). Preemptible
// tasks beyond their quota go last (borrowers.go). One that cannot start lets its user's
// ordinary tasks pass (passing.go).
//
// Durable workspaces reserve next to nothing. They are placed by what nodes really use
// (workspaces.go), which the leader measures and the Loop adds its own placements to
// (usage.go). A Shedder picks those that should leave a full node (shed.go). A node that
// lacks their image is passed over while it fetches that (images.go). An ordinary task waits
// rather than cost them their processes (fragile.go), and displaces those that lose none (displace.go).
//
// Loop plans whenever the state changed in a way that could matter, with
// one batch of assignments in flight at a time, so that each plan sees the
// effects of the one before. It also proposes the tick that moves the timers
// of the state when the earliest is due. It never polls. The workers' reports
// travel with its rounds (settle.go), so that one commit ends an attempt and
// gives its place to the next. Who reports that it has lost an attempt gets none for
// a while, if there are other workers (shun.go).
//
// # Who owns what
//
// Loop.Run belongs to one goroutine, once per office. Loop.Notify may be called
// from any goroutine and never blocks; Loop.Settle returns when its report is
// committed. joining.mu guards the reports that wait, shunned.mu who has lost
// attempts, Usage.mu the workspaces' use; all are leaves.
package scheduler
