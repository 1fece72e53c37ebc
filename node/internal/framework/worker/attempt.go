package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"time"
	"unicode/utf8"

	"holdfast/fsm"
	"holdfast/node/internal/framework/worker/protocol"
)

type phase uint8

const (
	waiting phase = iota // for capacity, or for the end of an earlier attempt
	running              // from before the sandbox starts until it is gone
	ended                // has a result, to be reported
)

// stopper is what an attempt needs of a Sandbox to end it.
type stopper interface {
	Stop(grace time.Duration)
	Kill()
}

// attempt is one try of a task on this worker. Worker.mu guards it.
type attempt struct {
	key   protocol.Key
	owner string
	spec  *fsm.Spec
	phase phase
	batch *Batch // nil outside a batch

	startedAt int64 // by the state's time
	tolerance fsm.Tolerance
	leases    uint64 // see hadOutage
	suspension
	storing
	earliness

	beganAt, exitedAt time.Time // of the sandbox and its command, by clockOf
	handedOverAt      time.Time // when it gave up its turn in its batch early, or zero

	sandbox stopper // nil until started
	cancel  context.CancelFunc
	timeout *time.Timer
	hurry   context.CancelFunc // tells its Delivery that it is awaited

	runTimeout time.Duration // the spec's, until the job is updated
	overtime   time.Duration // see CommandExited
	priority   uint8         // the spec's, until the job is updated
	updates    chan struct{} // see Run.Updates

	timedOutAfter time.Duration // the runTimeout that has stopped it, or 0

	forced     fsm.EndReason // why we end it; EndNone = it ends by itself
	why        string        // replaces forcedMessage
	graceEnds  time.Time     // by time.Now, as the sandbox counts it
	graceful   bool          // SIGTERM first; only until somebody kills
	keeping    bool          // it has failed to store its result
	superseded bool          // the state no longer holds it
	unwanted   bool          // lost, superseded or in the way of a shutdown, whatever came first
	dismissed  bool          // see dismiss
	awaitsGang bool          // see Run.AwaitGang

	heldCancel chan struct{} // see Run.HoldCancel
	keptLonger time.Duration // from exitedAt; see Run.KeepFor
	onCancel   func()        // see Run.UntilCancelled

	result    fsm.AttemptResult
	deferred  bool // its report can wait for others
	unstarted bool // see giveBack and noteNeverRan
}

func (a *attempt) demand() Capacity {
	shape := a.spec.Shape
	if a.spec.Durable {
		shape = shape.Bursting()
	}
	return Capacity{CPUMillis: int64(shape.CPUMillis), MemoryBytes: int64(shape.ReservedBytes())}
}

// signal passes the wish to end on to the sandbox, if there is one yet.
func (a *attempt) signal() {
	if a.forced == fsm.EndNone {
		return
	}
	if a.sandbox == nil {
		if a.cancel != nil {
			a.cancel()
		}
		return
	}
	if a.heldCancel != nil && a.isCancelledWithGrace() {
		poke(a.heldCancel)
		return
	}
	if a.graceful {
		a.graceEnds = time.Now().Add(a.spec.KillGrace)
		a.sandbox.Stop(a.spec.KillGrace)
	} else {
		a.sandbox.Kill()
	}
}

// end wishes a running attempt to end. A lost lease beats every other reason,
// and a kill beats a grace; otherwise the first reason stays.
func (a *attempt) end(reason fsm.EndReason, graceful bool) {
	if reason == fsm.EndLost || reason == fsm.EndCancelled || reason == fsm.EndShutdown {
		a.unwanted = true
	}
	first := a.forced == fsm.EndNone
	if first || reason == fsm.EndLost {
		a.forced = reason
	}
	if first {
		a.graceful = graceful
	} else if graceful || !a.graceful {
		return // nothing sharper than what is under way
	} else {
		a.graceful = false
	}
	a.signal()
}

// lose kills a running attempt, which counts as lost.
func (a *attempt) lose(why string) {
	if a.forced != fsm.EndLost {
		a.why = why
	}
	a.end(fsm.EndLost, false)
}

func (a *attempt) killed() bool { return a.forced != fsm.EndNone && !a.graceful }

// assign takes an assignment from the leader of the current session.
func (w *Worker) assign(s *session, item *protocol.Assignment) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.session != s {
		return // the next one brings it again, if it still counts
	}
	if !w.leased() {
		// The same, and nothing else might end this session: a machine that has
		// slept has no lease by its clock, but timers that stood still, and the next
		// renewal is in time for the leader.
		s.close()
		return
	}
	if returned := w.returned[item.Key]; returned != nil && returned.ticket == item.Ticket {
		return // a repeat that has crossed its return
	}
	last := w.started.last(item.Key.Task)
	if last >= item.Key.Attempt {
		// The number is used up here. Either this is a repeat, and a report changes
		// nothing; or an older state was restored, which waits for one.
		if a := w.attempts[item.Key]; a != nil {
			w.adoptUpdate(a, item.Spec)
			a.lengthenTolerance(item.Tolerance)
			w.adoptTicket(a, item)
		} else {
			w.endUnstarted(item.Key, fsm.EndLost, "this worker had an attempt of that number before")
		}
		return
	}
	w.started.add(item.Key)
	if old := w.attempts[protocol.Key{Task: item.Key.Task, Attempt: last}]; old != nil {
		w.supersede(old, false) // earlier ones were superseded by that one
	}
	a := &attempt{key: item.Key, owner: item.Owner, spec: &fsm.Spec{}, startedAt: item.StartedAt}
	a.ticket, a.arrivedAt = item.Ticket, w.cfg.Now()
	w.attempts[a.key] = a
	spec := new(fsm.Spec)
	err := fsm.Unmarshal(item.Spec, spec)
	switch {
	case err != nil:
		w.finish(a, fsm.AttemptResult{Reason: fsm.EndStartFailed, Message: "this node cannot read the spec: " + err.Error()})
		return
	case w.draining:
		// The leader may not know yet, and would give it back at once, see notStarted.
		w.group.Go(func() {
			sleep(w.ctx, shutdownPause)
			w.mu.Lock()
			defer w.mu.Unlock()
			if a.phase == waiting {
				w.giveBack(a, "the node is shutting down")
			}
		})
		return
	case len(w.attempts) > protocol.MaxAttempts:
		a.spec = spec
		w.loseUnstarted(a, "the node holds too many attempts")
		return
	}
	a.spec = spec
	a.tolerance = cmp.Or(item.Tolerance, spec.Shape.Tolerance())
	a.runTimeout = spec.Shape.RunTimeout
	a.priority = spec.Shape.Priority
	a.updates = make(chan struct{}, 1)
	w.joinBatch(a, item.Follows)
	if a.ticket != 0 && w.isReturningSiblings(a) {
		w.giveBack(a, "the tasks before it have gone back")
		return
	}
	if !w.capacity.covers(a.demand()) {
		w.endTooLarge(a)
		return
	}
	if len(w.live) == 0 && len(w.queue) == 0 {
		poke(w.watchFence)
	}
	w.queue = append(w.queue, a)
	if a.ticket != 0 {
		w.watchEarly()
		if len(w.idleSlots) == 0 {
			return
		}
	}
	w.startWaiting()
}

// revoke stops an attempt that the state has superseded. The state waits for
// the report of its end, also of one that never came here.
func (w *Worker) revoke(s *session, r protocol.Revocation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.session != s {
		return
	}
	if a := w.attempts[r.Key]; a != nil {
		w.supersede(a, r.Grace)
	} else {
		w.persistOutput(r.Key) // its success may have been reported already
		if w.started.last(r.Key.Task) < r.Key.Attempt {
			w.started.add(r.Key)
		}
		w.endUnstarted(r.Key, fsm.EndCancelled, "superseded before it could start")
	}
	w.startWaiting()
}

// endUnstarted reports the end of an attempt that this worker does not hold. The
// caller holds mu.
func (w *Worker) endUnstarted(key protocol.Key, reason fsm.EndReason, message string) {
	a := &attempt{key: key, spec: &fsm.Spec{}}
	w.attempts[key] = a
	w.finish(a, fsm.AttemptResult{Reason: reason, Message: message})
}

// supersede ends an attempt that no longer counts. The caller holds mu.
func (w *Worker) supersede(a *attempt, graceful bool) {
	switch a.phase {
	case waiting:
		w.unqueue(a)
		w.finish(a, fsm.AttemptResult{Reason: fsm.EndCancelled, Message: forcedMessage(fsm.EndCancelled)})
	case running:
		if !graceful && !a.superseded && a.ticket == 0 {
			w.cfg.Logger.Warn("killing an attempt that the leader has given up", "task", a.key.Task, "attempt", a.key.Attempt, "suspended", a.suspended)
		}
		a.superseded = true
		if a.onCancel != nil {
			a.onCancel()
		}
		mayStore := !a.keeping || a.onCancel != nil
		a.end(fsm.EndCancelled, graceful && mayStore)
	case ended:
		w.persistOutput(a.key)
	}
}

// persistOutput is for an attempt whose output the state may not have. The caller holds mu.
func (w *Worker) persistOutput(key protocol.Key) {
	w.group.Go(func() { w.cfg.Outputs.Persist(key.Task, key.Attempt) })
}

func (w *Worker) unqueue(a *attempt) {
	for i, other := range w.queue {
		if other == a {
			w.queue = append(w.queue[:i], w.queue[i+1:]...)
			return
		}
	}
}

// startWaiting starts, in order of arrival, whatever fits. The caller holds mu.
func (w *Worker) startWaiting() {
	if !w.leased() {
		return
	}
	left := w.queue[:0]
	for _, a := range w.queue {
		if a.batch.busy() || a.ticket != 0 && w.idleSlotFor(a) < 0 {
			left = append(left, a)
			continue
		}
		need := a.demand()
		if need.CPUMillis > w.free.CPUMillis || need.MemoryBytes > w.free.MemoryBytes || w.taskRuns(a) {
			left = append(left, a)
			continue
		}
		w.free.CPUMillis -= need.CPUMillis
		w.free.MemoryBytes -= need.MemoryBytes
		a.phase, a.launchedAt = running, w.cfg.Now()
		if a.ticket != 0 {
			w.takeSlot(a)
		}
		if a.batch != nil {
			a.batch.current = a
		}
		w.live[a.key.Task] = a
		a.leases = w.leases
		w.giveDeadline(a)
		w.metrics.running.Inc()
		ctx, cancel := context.WithCancel(w.ctx)
		a.cancel = cancel
		w.group.Go(func() {
			defer cancel()
			growStack()
			w.run(ctx, a)
			w.endTurn(a)
		})
	}
	clear(w.queue[len(left):])
	w.queue = left
}

// growStack gives the calling goroutine the stack that an attempt needs while it is cheap to copy.
// Growing it in the middle of a sandbox's start, several times, took a twentieth of a short task's time.
//
//go:noinline
func growStack() {
	var frame [24 << 10]byte
	runtime.KeepAlive(&frame)
}

// taskRuns reports whether an earlier attempt of the same task lives here.
func (w *Worker) taskRuns(a *attempt) bool {
	_, runs := w.live[a.key.Task]
	return runs
}

// run starts one attempt, waits for its end and records it. It owns no field.
func (w *Worker) run(ctx context.Context, a *attempt) {
	begin := w.cfg.Now()
	var exit Exit
	var kept OutputSummary
	var setup time.Duration
	output, err := w.cfg.Outputs.Create(a.key.Task, a.key.Attempt, a.spec.OutputLimitBytes)
	if err == nil {
		output.SetNamespace(fsm.NamespaceName(a.spec.Shape.Namespace))
		if a.spec.Shape.Step.Job != 0 && a.spec.Shape.Gang.Size == 0 {
			output.HoldShort()
		}
		if a.spec.OnOutputLimit == fsm.OutputEnd {
			output.OnExceeded(func() { w.exceeded(a) })
		}
		var sandbox Sandbox
		run := Run{Key: a.key, Owner: a.owner, Spec: a.spec, Batch: a.batch, Deadline: a.deadline, worker: w, attempt: a}
		if s := a.spec.Scratch; s != nil && s.Keep {
			run.Files = &files{WriteCloser: output.Files(), w: w, a: a}
		}
		sandbox, err = w.cfg.Executor.Start(ctx, run, output.Stdout(), output.Stderr())
		setup = max(0, w.cfg.Now().Sub(begin))
		if err == nil {
			w.began(a, sandbox, storing{output: output, runFrom: begin, setup: setup})
			exit = sandbox.Wait()
		}
		kept = output.Finish()
	}
	if err != nil {
		exit = w.notStarted(ctx, a, err)
	}
	neverRan := err != nil && !errors.Is(err, ErrMayHaveRun) || exit.Reason == fsm.EndStartFailed
	if exit.Deliver != nil {
		w.deliver(ctx, a, &exit)
	}
	exit = w.blameNode(ctx, a, Ending{Spec: a.spec, Exit: exit, Started: err == nil, OutputDropped: kept.Problem != ""})
	exit = judgeLog(exit, a.spec, kept)
	failed := exit.Reason != fsm.EndExit || exit.Code != 0
	if failed && (a.batch != nil || a.hasStep()) && exit.Deliver == nil {
		w.awaitDeliveries(ctx, a)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if a.timeout != nil {
		a.timeout.Stop()
	}
	end := w.vacate(a)
	w.leaveLive(a)
	result := a.resultOf(exit, end.Sub(begin), setup)
	addOutput(&result, kept)
	if neverRan {
		a.noteNeverRan(result.Reason)
	}
	if !result.Success() {
		w.returnSiblings(a)
		w.persistOutput(a.key)
	}
	keptTurn := a.handedOverAt.IsZero()
	if keptTurn {
		w.leaveSlot(a, result.Success())
	}
	w.finish(a, result)
	w.startWaiting()
	switch {
	case !result.Success() || !keptTurn: // a delivery has waited for others already
	case a.batch.busy():
		w.deferReport(a)
	case w.earlyTasksGoOn(a):
		a.deferred = true // until the next tick of watchEarly
	}
}

// notStarted is how an attempt ended that could not start. Where the host is to
// blame another may do better, so that the attempt is lost. If the leader heard of it
// at once and had nobody else to ask, it would give the task back to this host until
// the task has lost too many attempts. So the worker keeps it for a while.
func (w *Worker) notStarted(ctx context.Context, a *attempt, err error) Exit {
	exit := Exit{Reason: fsm.EndLost, Message: err.Error()}
	if withdrawn, is := errors.AsType[*WithdrawnError](err); is {
		return w.giveBackWithdrawn(ctx, a, withdrawn)
	}
	var refused *SpecError
	switch {
	case errors.As(err, &refused):
		exit.Reason = fsm.EndStartFailed
		if errors.Is(err, ErrNoSpace) {
			exit.Reached = fsm.ReachedSpace
		}
		return exit
	case ctx.Err() != nil: // it was to end
		return exit
	}
	w.mu.Lock()
	now := w.cfg.Now()
	if w.failing.IsZero() {
		w.failing = now
	}
	pause := min(max(now.Sub(w.failing), firstStartPause), lastStartPause)
	w.mu.Unlock()
	w.cfg.Logger.Warn("this host could not start an attempt", "task", a.key.Task, "attempt", a.key.Attempt, "error", err, "pause", pause)
	sleep(ctx, pause)
	return exit
}

// files takes an attempt's folder for as long as anybody wants it: who has lost
// its lease, or stops, has no time for copies.
type files struct {
	io.WriteCloser
	w     *Worker
	a     *attempt
	until time.Time // of a task with a run timeout, from the first byte on
}

var (
	errUnwanted = errors.New("the attempt no longer counts, or the node stops")
	errTooSlow  = fmt.Errorf("it took longer than %v", fsm.KeepTime)
)

func (f *files) Write(p []byte) (int, error) {
	f.w.mu.Lock()
	forced := f.a.forced
	if f.a.timeout != nil { // it ended in time; but the cluster does not wait for ever
		f.a.timeout.Stop()
		if f.until.IsZero() {
			f.until = f.w.cfg.Now().Add(fsm.KeepTime)
		}
	}
	f.w.mu.Unlock()
	if !f.until.IsZero() && f.w.cfg.Now().After(f.until) {
		return 0, errTooSlow
	}
	if f.w.ctx.Err() != nil || forced == fsm.EndLost || forced == fsm.EndCancelled || forced == fsm.EndShutdown || forced == fsm.EndPreempted {
		return 0, errUnwanted
	}
	return f.WriteCloser.Write(p)
}

// exceeded ends an attempt that wrote more than its spec allows. Without a
// grace: it could go on writing.
func (w *Worker) exceeded(a *attempt) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if a.phase == running {
		a.end(fsm.EndOutputLimit, false)
	}
}

// began records a sandbox and catches up with what was wished meanwhile.
func (w *Worker) began(a *attempt, sandbox Sandbox, run storing) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a.output, a.runFrom, a.setup = run.output, run.runFrom, run.setup
	a.sandbox = sandbox
	a.beganAt = w.clockOf(a)
	w.failing = time.Time{}
	if a.forced != fsm.EndNone {
		a.signal()
		return
	}
	w.armTimeout(a)
	if a.dismissed {
		a.dismiss()
	}
}

// finish gives an attempt its result and hands it to the reporter. The caller
// holds mu.
func (w *Worker) finish(a *attempt, result fsm.AttemptResult) {
	if result.Reason == fsm.EndLost {
		w.cfg.Logger.Warn("an attempt was lost", "task", a.key.Task, "attempt", a.key.Attempt, "reason", result.Message)
	}
	result.Message = clip(result.Message)
	a.phase, a.result = ended, result
	a.sandbox, a.cancel, a.timeout = nil, nil, nil
	w.metrics.ends.WithLabelValues(result.Reason.String()).Inc()
	w.unreported = append(w.unreported, a)
	a.endedAt = w.cfg.Now()
	poke(w.reportReady)
	poke(w.storeReady)
	w.changed()
}

func addNote(result *fsm.AttemptResult, note string) {
	result.Message = strings.TrimPrefix(result.Message+"; "+note, "; ")
}

func forcedMessage(reason fsm.EndReason) string {
	switch reason {
	case fsm.EndTimeout:
		return "it ran longer than --timeout (timeouts.run) allows"
	case fsm.EndLost:
		return "the worker could not renew its lease and killed the attempt"
	case fsm.EndShutdown:
		return "the node shut down before the task was done"
	case fsm.EndOutputLimit:
		return "it wrote more than its output limit"
	case fsm.EndCancelled:
		return "cancelled, or superseded by another attempt"
	}
	return ""
}

// clip cuts a message to what the state takes, between two characters.
func clip(s string) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= maxMessageBytes {
		return s
	}
	n := maxMessageBytes
	for !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}
