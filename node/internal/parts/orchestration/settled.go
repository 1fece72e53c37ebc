package orchestration

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"holdfast/client"
	"holdfast/consensus"
	"holdfast/internal/poll"
	"holdfast/node/internal/lib/coalesce"
	"holdfast/node/internal/lib/rollcall"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/parts/datadir"
)

const (
	// methodNotReady goes to any server: none -> the reasons of its /readyz.
	methodNotReady = "not-ready"
	// rollCallTimeout is what a dead voter adds to a probe.
	rollCallTimeout = 700 * time.Millisecond
)

// SettlingConfig is what a server gives its Settling.
type SettlingConfig struct {
	ID       string
	Dir      datadir.Dir
	PeerList *PeerList // nil without a join secret
	Files    Files
	Peers    *rpc.Client
	// Members are the servers as this one knows them, and LeadersMembers with their health.
	Members        func() []consensus.Member
	LeadersMembers func(context.Context) []consensus.Member
	NotReady       func() []string
	Log            hclog.Logger
}

// Files is what Settling needs of *blobs.Store.
type Files interface {
	Redundancy(context.Context, []consensus.Member) *client.Redundancy
	AwaitOwnCopies(context.Context) error
}

// NewSettling returns the probe of a server that has just started.
func NewSettling(cfg SettlingConfig) *Settling {
	s := &Settling{cfg: cfg}
	s.calls.Ask = s.callRoll
	s.copying.Store(datadir.Exists(cfg.Dir.CopyingMark()))
	return s
}

// Serve adds the method by which other servers ask whether this one is ready.
func (s *Settling) Serve(methods *rpc.Server) {
	methods.Handle(methodNotReady, func(context.Context, string, []byte) (any, error) { return s.cfg.NotReady(), nil })
}

// Settling is the state of the probe /settledz.
type Settling struct {
	cfg     SettlingConfig
	calls   coalesce.Reader[rollcall.Roll] // anyone may probe, so one runs at a time
	done    atomic.Bool                    // this server has settled since it started
	copying atomic.Bool                    // the copying mark exists
}

// callRoll returns the leader's view of the servers, in which a voter is healthy only if it has also
// just said that it is ready. The leader takes seconds to miss one, and a replacement can start sooner.
func (s *Settling) callRoll(ctx context.Context) (rollcall.Roll, error) {
	roll := rollcall.Roll{Members: s.cfg.LeadersMembers(ctx)}
	short, cancel := context.WithTimeout(ctx, rollCallTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for i, m := range roll.Members {
		if m.Voter && m.Healthy && m.ID != s.cfg.ID {
			calls.Go(func() { roll.Members[i].Healthy = s.peerIsReady(short, m.ID) })
		}
	}
	if !s.done.Load() && s.cfg.PeerList != nil {
		roll.Peers = s.cfg.PeerList.comparePeers(short)
	}
	calls.Wait()
	roll.Files = s.cfg.Files.Redundancy(ctx, roll.Members)
	return roll, nil
}

func (s *Settling) peerIsReady(ctx context.Context, id string) bool {
	var reasons []string
	err := s.cfg.Peers.Call(ctx, id, methodNotReady, nil, &reasons)
	return err == nil && len(reasons) == 0
}

// Unsettled says why the orchestrator must wait.
func (s *Settling) Unsettled(ctx context.Context, onlyThisServer bool) []string {
	why := s.cfg.NotReady()
	if len(why) > 0 || onlyThisServer && s.done.Load() {
		return why
	}
	roll, err := s.calls.Read(ctx)
	if err != nil {
		return []string{"the other servers did not respond in time"}
	}
	if !onlyThisServer {
		return roll.ClusterUnsettled()
	}
	why = roll.ServerUnsettled(s.cfg.ID, s.copying.Load())
	if len(why) == 0 {
		s.done.Store(true)
	}
	return why
}

// AwaitFirstCopies removes the copying mark. A replica keeps it, since it needs no copies yet.
func (s *Settling) AwaitFirstCopies(ctx context.Context) {
	if !s.copying.Load() {
		return
	}
	err := poll.Pace{Min: 100 * time.Millisecond, Max: time.Second}.Until(ctx, func() error {
		if !memberByID(s.cfg.Members(), s.cfg.ID).Voter {
			return errors.New("this server has no vote")
		}
		return s.cfg.Files.AwaitOwnCopies(ctx)
	})
	if err != nil {
		return // the node is stopping
	}
	s.copying.Store(false)
	if err := os.Remove(s.cfg.Dir.CopyingMark()); err != nil {
		s.cfg.Log.Warn("could not record that this server holds its files; the next start checks them again", "error", err)
	}
}
