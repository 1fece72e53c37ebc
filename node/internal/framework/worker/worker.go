package worker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jpillora/backoff"
	"github.com/prometheus/client_golang/prometheus"

	"holdfast/fsm"
	"holdfast/node/internal/framework/worker/protocol"
)

// Worker runs this node's attempts. Make one with New, give it one Run.
type Worker struct {
	cfg     Config
	group   sync.WaitGroup // one per running attempt
	metrics metrics

	reportReady chan struct{} // capacity 1: something to report
	watchFence  chan struct{} // capacity 1: the fence has something to watch
	newLeader   chan struct{} // capacity 1: the leader has changed
	storeReady  chan struct{} // capacity 1: something may have to be stored, or removed

	mu        sync.Mutex
	ctx       context.Context // of Run
	session   *session        // the current one, nil between two
	giveUp    func()          // ends it, or the attempt to have one
	term      uint64          // highest term that welcomed us
	until     time.Time       // end of the lease minus the margin; zero = none
	granted   time.Time       // until, kept when the lease is lost: extensions count from here
	leaseTime int64           // the state's time that came with granted
	leases    uint64          // counts the times that a lease began

	lease       time.Duration // as the last Welcome said
	draining    bool
	failing     time.Time // since when this host starts nothing; zero = the last start went well
	capacity    Capacity
	largest     Capacity // that it has ever had
	free        Capacity // negative after a lower offer
	attempts    map[protocol.Key]*attempt
	live        map[fsm.TaskID]*attempt // running here, superseded or not
	queue       []*attempt              // waiting, in order of arrival
	unreported  []*attempt              // ended, in order of their ends
	reportTimer *time.Timer             // see deferReport
	heldUntil   time.Time               // see holdsReport; by time.Now
	started     history
	idle        chan struct{} // closed and replaced whenever an attempt ends or is forgotten, or a lease begins

	idleSlots  []*slot
	returned   map[protocol.Key]*attempt // early ones, until that is committed; they are not in attempts
	earlyTimer *time.Timer               // see watchEarly

	adopted   []*attempt     // until the first Welcome
	onDisk    []*attempt     // what Config.Results is to have
	diskStale bool           // it has something else
	obsolete  []protocol.Key // whose parts can go once it is current
}

// New makes a Worker that does nothing until Run.
func New(cfg Config) *Worker {
	cfg = cfg.withDefaults()
	return &Worker{
		cfg: cfg, metrics: newMetrics(cfg.Registerer),
		reportReady: make(chan struct{}, 1), watchFence: make(chan struct{}, 1), newLeader: make(chan struct{}, 1),
		storeReady: make(chan struct{}, 1),
		ctx:        context.Background(), // replaced by Run, before anything can start
		giveUp:     func() {},
		capacity:   cfg.Capacity, largest: cfg.Capacity,
		free: cfg.Capacity, attempts: map[protocol.Key]*attempt{}, live: map[fsm.TaskID]*attempt{},
		started: newHistory(remembered), idle: make(chan struct{}), returned: map[protocol.Key]*attempt{},
	}
}

// ForgetTerm lets a leader of any term welcome the worker. Call it when a server turns
// out to have been removed: the terms that it counted alone may exceed the cluster's.
func (w *Worker) ForgetTerm() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.term = 0
}

// Run works until ctx ends, then kills what still runs and waits for it. It
// returns ErrRemoved or ErrVersion when it is of no use to go on, else nil.
func (w *Worker) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.mu.Lock()
	w.ctx = ctx
	w.mu.Unlock()

	var fence sync.WaitGroup
	fence.Go(func() { w.watchLease(ctx) })
	if w.cfg.Results != nil {
		fence.Go(func() { w.keepResults(ctx) })
		defer w.storeLastResults()
	}
	err := w.sessions(ctx)
	w.loseAll("the node stopped before the task was done")
	cancel()
	fence.Wait()
	w.group.Wait()
	return err
}

// sessions keeps a session to the leader, one after the other.
func (w *Worker) sessions(ctx context.Context) error {
	pauses := backoff.Backoff{Min: firstReconnect, Max: lastReconnect}
	timeouts := 0 // in a row
	for ctx.Err() == nil {
		welcomeTimeout := helloTimeout
		if timeouts >= 2 { // a dead leader would have been replaced by now, so this one is slow
			welcomeTimeout = 2 * helloTimeout
		}
		welcomed, err := w.serve(ctx, welcomeTimeout)
		timeouts++
		if !errors.Is(err, errNoWelcome) {
			timeouts = 0
		}
		if welcomed {
			pauses.Reset()
		}
		var refused *refusedError
		if errors.As(err, &refused) {
			switch refused.Code {
			case protocol.RefuseRemoved:
				return ErrRemoved
			case protocol.RefuseVersion:
				return ErrVersion
			case protocol.RefuseRegister:
				// The state gave our attempts away: nothing of them may live
				// when it counts us as alive again. Extended ones may still be ours.
				if !refused.Keep || !w.loseLease() {
					w.loseAll("the leader had declared its worker lost")
					w.group.Wait()
				}
				if failed := w.cfg.Register(ctx); failed != nil {
					err = failed
				} else if welcomed {
					continue
				} // else it was refused twice in a row: its loss is not declared yet
			}
		}
		if ctx.Err() != nil {
			break
		}
		pause := pauses.Duration()
		w.cfg.Logger.Debug("no session with the leader, trying again", "error", err, "after", pause)
		w.metrics.sessionEnds.Inc()
		wait := time.NewTimer(pause/2 + time.Duration(w.cfg.Jitter()*float64(pause/2)))
		select {
		case <-ctx.Done():
		case <-wait.C:
		case <-w.newLeader: // the lease may not last for the rest of the pause
			pauses.Reset()
		}
		wait.Stop()
	}
	return nil
}

// LeaderChanged ends the session, the attempt to have one or the pause between two
// at once, so that the next one goes to the new leader: a stream to a dead host gives
// no error for a long time, and the lease does not wait. Running attempts go on.
func (w *Worker) LeaderChanged() {
	poke(w.newLeader)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.giveUp()
}

// Running is the number of sandboxes that live now.
func (w *Worker) Running() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.live)
}

// await waits until a condition over the guarded fields holds.
func (w *Worker) await(ctx context.Context, holds func() bool) error {
	for {
		w.mu.Lock()
		done, idle := holds(), w.idle
		w.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-idle:
		}
	}
}

// changed wakes whoever awaits. The caller holds mu.
func (w *Worker) changed() {
	close(w.idle)
	w.idle = make(chan struct{})
}

// history remembers the last attempt of each of the newest tasks.
type history struct {
	attempts map[fsm.TaskID]uint32
	order    []fsm.TaskID // a ring
	next     int
}

func newHistory(size int) history {
	return history{attempts: map[fsm.TaskID]uint32{}, order: make([]fsm.TaskID, size)}
}

// last returns the newest attempt of a task that was ever assigned, 0 if unknown.
func (h *history) last(task fsm.TaskID) uint32 { return h.attempts[task] }

func (h *history) add(key protocol.Key) {
	if _, known := h.attempts[key.Task]; !known {
		if old := h.order[h.next]; old != 0 {
			delete(h.attempts, old)
		}
		h.order[h.next] = key.Task
		h.next = (h.next + 1) % len(h.order)
	}
	h.attempts[key.Task] = key.Attempt
}

// undo frees the number of the last attempt that was added for a task.
func (h *history) undo(key protocol.Key) {
	if h.attempts[key.Task] == key.Attempt {
		h.attempts[key.Task]--
	}
}

func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

type metrics struct {
	running, suspended  prometheus.Gauge
	ends                *prometheus.CounterVec
	fences, sessionEnds prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) metrics {
	m := metrics{
		running: prometheus.NewGauge(prometheus.GaugeOpts{Name: "holdfast_worker_running", Help: "Attempts that run on this node."}),
		suspended: prometheus.NewGauge(prometheus.GaugeOpts{Name: "holdfast_worker_suspended",
			Help: "Attempts on this node that are frozen until a leader confirms them."}),
		ends: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "holdfast_worker_ends_total",
			Help: "Attempts that ended on this node, by reason."}, []string{"reason"}),
		fences: prometheus.NewCounter(prometheus.CounterOpts{Name: "holdfast_worker_fences_total",
			Help: "Times that this node's lease ran out."}),
		sessionEnds: prometheus.NewCounter(prometheus.CounterOpts{Name: "holdfast_worker_session_ends_total",
			Help: "Sessions with a leader that closed or failed to open."}),
	}
	if reg != nil {
		reg.MustRegister(m.running, m.suspended, m.ends, m.fences, m.sessionEnds)
	}
	return m
}
