// Package worker runs the attempts that the leader assigns to this node.
//
// A Worker keeps one session to whoever leads (package protocol). It starts a
// sandbox per attempt, exactly once per incarnation, and keeps each end until
// the leader says that it is committed or superseded. A change of leader is a
// new session and nothing else: sandboxes run on, ends wait (P5). Those
// that no leader takes go to the disk, for the next incarnation: see stored.go.
//
// # Self-fencing (P3)
//
// The naive worker stops its tasks when it is told to. A worker that is cut
// off is told nothing, while the leader hands its tasks to somebody else. So
// the right to run is a lease: a renewal that was sent at s and acknowledged
// lets the worker run until s + lease - margin by its own clock. When that
// moment comes without another acknowledgement every sandbox stops. The leader
// waits a whole lease from the receipt, which is later than s. Package
// worker/lease holds the other half of the argument.
//
// An attempt with an extension (fsm.Tolerance) stops that much later. Nothing
// starts without a lease.
//
// To stop is to be frozen. The next Welcome either confirms the
// attempt, which goes on, or supersedes it, and it is killed while still frozen.
// What cannot be frozen is killed and reports EndLost, whatever its sandbox says.
//
// The lease counts from the sending, not from the answer, so a slow network
// shortens it and never stretches it. The clock is injected: a node passes
// CLOCK_BOOTTIME, because the monotonic clock of Go stands still while the
// machine sleeps. A timer may be late after such a sleep, so the deadline is looked at
// several times per lease and again before each start.
//
// What a fenced worker cannot do for itself: while its whole process is
// stopped (SIGSTOP) or starved, nobody looks at the deadline. The executor
// must bring its own dead-man's handle for that, one for each sandbox: see Deadline.
//
// # Capacity
//
// The state frees capacity when it supersedes an attempt, which is before the
// sandbox is dead. A new attempt therefore waits here until there is room, and
// until no other attempt of the same task lives. In a batch, an attempt that has
// only its result left to store hands its capacity to the next: see Delivery.
//
// Short attempts of one step wait a few milliseconds for each other, to share a stored file and
// a commit: see siblings.go. An early attempt has no reservation, and starts in that of a sibling
// which has succeeded: see early.go.
//
// # Recalls
//
// The leader asks for work that it wants back (fsm.Recall). An attempt that still waits here is
// reported as unstarted. One that has begun goes on, unless the recall says to stop or preempt it.
//
// # Who owns what
//
// Worker.mu guards every field of Worker and of its attempts. It is never held
// while a sandbox starts, during I/O on a session, or while waiting; Sandbox.Kill
// and Sandbox.Stop are called with it held and must not block. Run owns one
// goroutine for the session, one for its writer, one for the fence, one that stores
// results, and each attempt owns one, and another while its files go to the disk. All end before Run returns.
package worker
