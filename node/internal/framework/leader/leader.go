package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"holdfast/consensus"
	"holdfast/fsm"
	"holdfast/node/internal/framework/scheduler"
	"holdfast/node/internal/framework/worker/dispatch"
	"holdfast/node/internal/framework/worker/lease"
	"holdfast/node/internal/lib/outcome"
)

// Log is the replicated log, as implemented by *consensus.Group.
type Log interface {
	ProposeIn(term uint64, cmds [][]byte, done func([]fsm.Result, uint64, error))
	ReadIndex(ctx context.Context) (uint64, error)
	OnLeadership(f func(ctx context.Context, term uint64))
	Time() time.Time
}

// Scheduler is the part of *scheduler.Loop that tests replace.
type Scheduler interface {
	Notify([]fsm.Change)
	Run(ctx context.Context)
	Settle(ctx context.Context, report fsm.Report) (fsm.Result, error)
}

// Config configures a Leader. Only ID and State are required.
type Config struct {
	ID           string
	State        *fsm.State
	FeatureLevel uint32 // the highest that this node supports; default fsm.FeatureLevel
	Lease        time.Duration
	Now          func() time.Time
	Jitter       func() float64
	Logger       hclog.Logger
	Outcomes     *outcome.Tracker // of the duties
	Registerer   prometheus.Registerer
	Scheduler    func(*Leader) Scheduler // wraps or replaces Leader.Loop

	// AwaitFloor, if set, delays the work of each term until the cluster has reached fsm.FloorLevel.
	// It returns false if the term ends first.
	AwaitFloor func(context.Context) bool
}

// Leader exists on every node and is idle unless the node leads.
type Leader struct {
	Loop   *scheduler.Loop
	Leases *lease.Keeper
	Hub    *dispatch.Hub

	cfg       Config
	log       Log
	scheduler Scheduler

	mu     sync.Mutex
	duties []*runner // guarded by mu
}

// New returns a Leader that accepts Applied and Restored, which the log calls
// while it opens. Everything else needs Start first.
func New(cfg Config) *Leader {
	cfg.FeatureLevel = cmp.Or(cfg.FeatureLevel, fsm.FeatureLevel)
	cfg.Logger = cmp.Or(cfg.Logger, hclog.NewNullLogger())
	l := &Leader{cfg: cfg}
	l.Loop = scheduler.NewLoop(scheduler.Config{
		State: cfg.State, Propose: l.Propose, Now: l.Time, Jitter: cfg.Jitter, Logger: cfg.Logger.Named("scheduler"), Registerer: cfg.Registerer,
	})
	l.scheduler = l.Loop
	if cfg.Scheduler != nil {
		l.scheduler = cfg.Scheduler(l)
	}
	l.Leases = lease.NewKeeper(lease.Config{
		Duration: cfg.Lease, State: cfg.State, Workers: lease.WorkersOf(cfg.State), Propose: l.Propose, Now: cfg.Now, Logger: cfg.Logger.Named("lease"),
	})
	l.Hub = dispatch.New(dispatch.Config{
		State: cfg.State, Leases: l.Leases, Settle: l.scheduler.Settle, Verify: l.verify, Logger: cfg.Logger.Named("dispatch"), Registerer: cfg.Registerer,
	})
	l.Loop.Connected = l.Hub.Connected
	return l
}

// Start runs the leader's work in every term in which this node leads log.
func (l *Leader) Start(log Log) {
	l.log = log
	l.eachTerm(l.Leases.Run)
	l.eachTerm(l.scheduler.Run)
	l.eachTerm(func(ctx context.Context) {
		l.cfg.Logger.Info("this node leads", "term", termOf(ctx))
		l.Hub.Lead(ctx, termOf(ctx))
		l.cfg.Logger.Info("this node no longer leads", "term", termOf(ctx))
	})
	for _, duty := range builtin {
		l.Add(duty(l))
	}
}

func (l *Leader) eachTerm(run func(context.Context)) {
	l.log.OnLeadership(func(ctx context.Context, term uint64) {
		if l.cfg.AwaitFloor == nil || l.cfg.AwaitFloor(ctx) {
			run(withTerm(ctx, term))
		}
	})
}

// Applied reports the changes of one log entry. It does not block.
func (l *Leader) Applied(changes []fsm.Change) {
	l.scheduler.Notify(changes)
	l.Leases.Notify(changes)
	l.Hub.Notify(changes)
	l.wakeDuties(changes, false)
}

// Restored reports that a snapshot has replaced the state. It does not block.
func (l *Leader) Restored() {
	l.Loop.Wake()
	l.Leases.Notify([]fsm.Change{{Kind: fsm.ChangeNode}})
	l.Hub.Restored()
	l.wakeDuties(nil, true)
}

// Time is the clock for deadlines that are stored in the replicated state.
func (l *Leader) Time() time.Time { return l.log.Time() }

type termKey struct{}

func withTerm(ctx context.Context, term uint64) context.Context {
	return context.WithValue(ctx, termKey{}, term)
}

// termOf returns the term that ctx is bound to, or 0 for any term.
func termOf(ctx context.Context) uint64 {
	term, _ := ctx.Value(termKey{}).(uint64)
	return term
}

// Propose commits cmds as one unit in the term of ctx, and returns once they are
// applied on this node.
func (l *Leader) Propose(ctx context.Context, cmds [][]byte) ([]fsm.Result, error) {
	type outcome struct {
		results []fsm.Result
		err     error
	}
	ch := make(chan outcome, 1)
	l.log.ProposeIn(termOf(ctx), cmds, func(r []fsm.Result, _ uint64, err error) { ch <- outcome{r, err} })
	select {
	case o := <-ch:
		return o.results, o.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", consensus.ErrUnknownOutcome, ctx.Err())
	}
}

// Commit proposes one command in this node's name. A refusal by the state
// machine is an error.
func (l *Leader) Commit(ctx context.Context, kind fsm.CommandType, body any) error {
	cmd, err := fsm.NewCommand(kind, fsm.RequestID{}, "node:"+l.cfg.ID, body)
	if err != nil {
		return err
	}
	results, err := l.Propose(ctx, [][]byte{cmd})
	if err == nil && results[0].Code != fsm.OK {
		return errors.New(results[0].Detail)
	}
	return err
}

// verify succeeds if a majority followed this node after the call began.
func (l *Leader) verify(ctx context.Context) error {
	_, err := l.log.ReadIndex(ctx)
	return err
}
