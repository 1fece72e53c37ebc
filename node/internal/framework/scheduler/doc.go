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
// The next tasks of an array go to its workers early, once its tasks have proved short (early.go).
//
// A gang is placed and reserves as a whole (gang.go).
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
//
// # Avoiding nodes
//
// Tasks and workspaces remember the nodes that could not run them: those that postponed or failed
// an attempt, or reported its loss. They prefer a node that they have not tried, and then the one
// that they tried longest ago. After 16 different nodes, they try all nodes in rotation. A
// workspace forgets them once it has run, and leaves a node only after its changes there are saved.
//
// Tasks avoid a node on which their owner's tasks keep failing. Failures are counted for each owner
// in a namespace, and for each array, so other users are not affected. Only the first failure of
// each task counts. The tasks try the node again after a second, and double that pause after each
// failure, up to 10 minutes. If tasks fail on every node, or on 16, no node is avoided.
//
// If the other nodes are busy, a task waits 30 seconds for them before it accepts a node that it
// avoids. It waits longer while they run similar tasks, or if its last node lacked disk space, a
// mount or a device and it can reserve another. It never waits for more than half of its queue
// timeout, and not at all after its first lost attempt.
//
// # Placement
//
// The default placement is best fit. Of the nodes that have capacity, each step keeps those that:
//
//  1. have enough memory after subtracting what the host's other programs use, and twice what their
//     workspaces use;
//  2. let every task use its whole CPU limit or, if none does, are the least overcommitted;
//  3. have the fewest free devices;
//  4. are permanent, or else are ephemeral and already busy;
//  5. have the most of the task's files;
//  6. have the fewest free CPUs, and then the least free memory.
//
// For a task with devices, steps 2 and 4 change places. Amounts are absolute, so that the largest
// nodes are used last.
//
// Tasks prefer nodes that have their files, which means their image and their inputs of 1 MiB or
// more, if the node fetched them in the last six hours. Where loads are compared, as with spread,
// each 128 MiB lets that node run one more such task than the others, up to a quarter of its
// capacity. A task never waits for such a node. Outputs passed between the steps of a job do not
// count.
//
// # Reservations and preemption
//
// A task that has been overtaken for 5 seconds keeps its place in the queue however the shares
// change. A reservation counts in fair share, and a user has at most four. Workspaces still start
// in memory that the task will not need.
//
// A task reserves its namespace's quota by the same rule. While it lacks devices it reserves only
// those, so a sweep at --max-gpus holds up no other work.
//
// Preemptible tasks prefer nodes without ordinary work, and may fill a node that is reserved.
//
// A task that still waits 3 minutes after it has claimed victims looks for others. Only the leader
// remembers which capacity is briefly closed to preemptible tasks, and which tasks have preempted
// to avoid a node where they failed. So a change of leader can cost one more victim.
//
// A large borrower reserves a node against other borrowers. Its namespace's smaller tasks queue
// behind it, unless other namespaces wait and the large task is not expected to fit within the
// quota. Tasks within their quotas pass that reservation. So the borrower makes none where the
// waiting ones would leave it too little, and the node stays full.
//
// Each second, the leader asks which workspaces would lose processes by a stop. A task that would
// leave little memory to workspaces that cannot sleep first waits for a report that is newer than
// itself, for at most 5 seconds. While workspaces leave for a task, their node takes no others. The
// node checks again that the stop loses no process or temporary data. None of this is stored, and a
// workspace on a node that does not report it is neither spared nor displaced.
//
// # Workspaces
//
// A workspace is assumed to use at least a quarter of its limit, because a new one grows where it
// was placed. The state machine overrides the scheduler's choice only to keep a workspace on the
// node that has its unsaved changes. Rebalancing moves a workspace from a node above 70 % of its
// memory to one that stays below 55 %. One move therefore never triggers another. A workspace that
// has moved stays for an hour.
//
// # What counts in fair share
//
// The users of a namespace have equal weights. A preemptible task counts only for the order of other
// preemptible tasks. A Slurm job with --exclusive counts with all CPUs of its node, although quotas
// count only those that it reserves.
//
// # The queue timeout
//
// All time in the queue counts against a task's queue timeout, except a retry's backoff. An attempt
// that its worker postpones counts with its own time too. Waits of a running attempt, such as fetching
// or storing, do not count.
package scheduler
