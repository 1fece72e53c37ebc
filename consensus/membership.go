package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// Member is one server of the configuration.
type Member struct {
	ID, Addr string
	Voter    bool
	Leader   bool
	// As seen by this node if it leads; otherwise zero, except that the leader is healthy.
	LastContact time.Time // zero: not in this term
	LastIndex   uint64
	Healthy     bool
	StableSince time.Time // since when it is healthy; zero if it is not
	Changing    bool      // it is gaining or losing its vote, and that is not committed yet
	Stable      bool      // it has been healthy for long enough to get a vote
	Dead        bool      // it has been silent for long enough to lose its vote
	Due         bool      // it is a replica, and autopilot is going to promote one

	stored uint64 // see contact
}

// Members lists the configuration, by ID. Health is known on the leader only.
func (g *Group) Members() []Member {
	info := g.Leader()
	var states map[string]memberState
	if of := g.leadership.office.Load(); of != nil {
		states = g.observe(of.term)
	}
	servers := g.servers()
	changing := g.changing.Load() // after the configuration: it is set before that changes
	var out []Member
	for _, s := range servers {
		id := string(s.ID)
		m := Member{ID: id, Addr: string(s.Address), Voter: s.Suffrage == raft.Voter, Leader: id == info.ID}
		m.Healthy = m.Leader
		m.Changing = changing != nil && *changing == id
		if st, ok := states[id]; ok {
			m.LastContact, m.LastIndex, m.stored = st.health.LastContact, st.health.LastIndex, st.health.stored
			g.cfg.Autopilot.judge(&m, st, g.cfg.Now())
		}
		out = append(out, m)
	}
	if !g.cfg.Autopilot.Disabled {
		MarkDue(out, g.cfg.Autopilot.MaxVoters)
	}
	slices.SortFunc(out, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	return out
}

// configChangeTimeout bounds the wait for the leader loop to take a change; it
// does so when the one before is committed.
const configChangeTimeout = 10 * time.Second

// change makes one change of the configuration, see enter.
func (g *Group) change(ctx context.Context, action string, check func([]raft.Server) (skip bool, err error), do func() raft.IndexFuture) error {
	return g.configure(ctx, action, func(*office) error { return g.enter(action, check, do) })
}

// configure runs what changes the configuration, one caller at a time. What has
// begun goes on when ctx ends: only the wait for it does not.
func (g *Group) configure(ctx context.Context, action string, run func(*office) error) error {
	select {
	case g.configuring <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	of := g.leadership.office.Load()
	if of == nil {
		<-g.configuring
		return g.notLeader()
	}
	done := make(chan error, 1)
	go func() {
		defer func() { <-g.configuring }()
		done <- run(of)
	}()
	select {
	case err := <-done:
		switch {
		case err == nil:
			return nil
		case errors.Is(err, raft.ErrNotLeader):
			return g.notLeader()
		case errors.Is(err, raft.ErrLeadershipTransferInProgress):
			return &NotLeaderError{} // who leads next is open
		case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown), errors.Is(err, raft.ErrEnqueueTimeout):
			err = fmt.Errorf("%w (%w)", ErrUnknownOutcome, err)
		}
		return fmt.Errorf("consensus: %s: %w", action, err)
	case <-ctx.Done():
		return fmt.Errorf("consensus: %s: %w: %w", action, ErrUnknownOutcome, ctx.Err())
	}
}

// enter makes one change, after check has approved it. A change whose check
// returns skip is done. It returns when the change is committed, and durable here.
func (g *Group) enter(action string, check func([]raft.Server) (skip bool, err error), do func() raft.IndexFuture) error {
	// The future carries no index that could be given as prev. None is needed:
	// changes are made one at a time here, by the one leader, and a deposed
	// leader's change cannot commit.
	if skip, err := check(g.servers()); skip || err != nil {
		return err
	}
	entry := do()
	if err := releasable(entry, g.dead).Error(); err != nil {
		return err
	}
	// The library answers whatever the applier says.
	if err := g.overlap.wait(entry.Index()); err != nil {
		return fmt.Errorf("%w (%w)", ErrUnknownOutcome, err)
	}
	g.metrics.membership.WithLabelValues(action).Inc()
	return nil
}

func findServer(servers []raft.Server, id string) (raft.Server, bool) {
	for _, s := range servers {
		if string(s.ID) == id {
			return s, true
		}
	}
	return raft.Server{}, false
}

// AddNonvoter adds a server that gets the log and does not vote. This is how
// every server joins: AddVoter would let it vote before it has the log.
// Autopilot promotes it. A server that is there keeps its vote; do not change
// its address this way while it is replicated to: raft 1.8 reads the record
// that it would write without a lock. One that has left for good is not added: it
// may have asked before it was expelled, and this have waited for that.
func (g *Group) AddNonvoter(ctx context.Context, id, addr string) error {
	return g.change(ctx, "add_nonvoter", func(servers []raft.Server) (bool, error) {
		s, ok := findServer(servers, id)
		return ok && string(s.Address) == addr || g.cfg.Autopilot.removed(id), nil
	}, func() raft.IndexFuture {
		// The library keeps the suffrage of a voter and changes its address.
		return g.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), 0, configChangeTimeout)
	})
}

// Promote gives a server a vote, if it is in the configuration. That is autopilot's
// job, except when a voter needs a successor. It refuses (ErrUnsafe) a server that is
// not healthy, and what would leave no majority of healthy voters.
func (g *Group) Promote(ctx context.Context, id string) error {
	return g.configure(ctx, "promote", func(of *office) error { return g.promote(of, id) })
}

func (g *Group) promote(of *office, id string) error {
	defer g.changing.Store(nil)
	var addr raft.ServerAddress
	return g.enter("promote", func(servers []raft.Server) (bool, error) {
		s, ok := findServer(servers, id)
		addr = s.Address
		// It may have been removed while this waited for its turn.
		if !ok || s.Suffrage == raft.Voter || g.cfg.Autopilot.removed(id) {
			return true, nil
		}
		return false, g.checkProven(of.ctx, "", func(members []Member) error { return checkChange(members, id, "") })
	}, func() raft.IndexFuture {
		g.changing.Store(&id)
		return g.raft.AddVoter(raft.ServerID(id), addr, 0, configChangeTimeout)
	})
}

// Expel ends a server's membership for good. revoke makes that known to the
// server, which then ends itself; it runs also for one that is not in the
// configuration, within the office that its term names, and ctx ends with that.
//
// The order is what matters. Whoever is revoked first and loses its vote after it
// is needed for the entry that takes the vote: of two voters the other one could
// never lead again if that entry came too late. And a server that is taken out
// first is not told of its end. So it loses its vote, then it is told, then it is
// taken out, and nobody changes the configuration in between. When ctx ends, that
// goes on. When this leader ends, the server stays, and autopilot may let it vote
// again; or it was told, and the next leader's autopilot takes it out (see
// AutopilotConfig.Removed).
//
// A voter's Successor gets its vote in the first step: see passOnVote.
//
// Errors are revoke's and those of RemoveServer.
func (g *Group) Expel(ctx context.Context, id string, revoke func(ctx context.Context, term uint64) error) error {
	return g.configure(ctx, "expel", func(of *office) error {
		if err := g.passOnVote(of, id); err != nil {
			return err
		}
		if err := revoke(of.ctx, of.term); err != nil {
			return err
		}
		return g.remove(id)
	})
}

// passOnVote takes a server's vote, and promotes its Successor if it has one. The order keeps
// the group as tolerant as it was: a healthy voter goes last, and any other first.
func (g *Group) passOnVote(of *office, id string) error {
	if id == g.id || Successor(g.Members(), id) == "" {
		return g.demote(of, id)
	}
	successor, err := g.planRemoval(of.ctx, id)
	if err != nil {
		return err
	}
	if memberOf(g.Members(), id).Healthy {
		if err := g.promote(of, successor); err != nil {
			return err
		}
		return g.demote(of, id)
	}
	if err := g.demote(of, id); err != nil {
		return err
	}
	return g.promote(of, successor)
}

// RemoveServer takes a server out of the configuration; one that is not in it
// is done already. It refuses (ErrUnsafe) what would leave no majority of
// healthy voters. A leader that is to be removed must transfer first.
func (g *Group) RemoveServer(ctx context.Context, id string) error {
	return g.configure(ctx, "remove", func(of *office) error {
		if err := g.demote(of, id); err != nil {
			return err
		}
		return g.remove(id)
	})
}

// remove takes out a server that has no vote.
func (g *Group) remove(id string) error {
	return g.enter("remove", func(servers []raft.Server) (bool, error) {
		_, ok := findServer(servers, id)
		return !ok, nil
	}, func() raft.IndexFuture {
		return g.raft.RemoveServer(raft.ServerID(id), 0, configChangeTimeout)
	})
}

// demote takes a server's vote, if it has one.
func (g *Group) demote(of *office, id string) error {
	defer g.changing.Store(nil)
	return g.enter("demote", func(servers []raft.Server) (bool, error) {
		s, ok := findServer(servers, id)
		if !ok || s.Suffrage != raft.Voter {
			return true, nil
		}
		if id == g.id {
			return false, fmt.Errorf("%w: %s is the leader; transfer the leadership first", ErrUnsafe, id)
		}
		return false, g.checkProven(of.ctx, id, func(members []Member) error { return checkChange(members, "", id) })
	}, func() raft.IndexFuture {
		g.changing.Store(&id)
		return g.raft.DemoteVoter(raft.ServerID(id), 0, configChangeTimeout)
	})
}
