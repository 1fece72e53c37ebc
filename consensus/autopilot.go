package consensus

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// AutopilotConfig tunes who votes.
type AutopilotConfig struct {
	Disabled bool
	// MaxVoters: 5. More make every commit wait for more disks.
	MaxVoters int
	// Interval between two looks: 1 s. One look promotes, demotes, replaces or removes one server.
	Interval time.Duration
	// Stable is how long a server must be healthy before it may vote: 10 s.
	Stable time.Duration
	// Contact is the longest that a healthy server is silent, or takes to store an
	// entry: 2 s, two and a half heartbeat timeouts.
	Contact time.Duration
	// Dead is how long a voter may be silent, or store nothing, before it may be
	// replaced: 30 s, longer than a restart.
	Dead time.Duration
	// Trailing is how many entries a healthy server may be behind: 1,024,
	// far below what the leader keeps in its log.
	Trailing uint64
	// Removed says which servers have left the cluster for good (see
	// Group.Expel): they never vote again, and are taken out of the
	// configuration. nil means none.
	Removed func(id string) bool
	// MayDemote can postpone the demotion of a dead voter by an error, for data
	// that the voters keep outside the log. nil allows every demotion.
	MayDemote func(ctx context.Context, id string) error
}

func (c *AutopilotConfig) removed(id string) bool { return c.Removed != nil && c.Removed(id) }

func (c *AutopilotConfig) setDefaults() {
	orDefault(&c.MaxVoters, 5)
	orDefault(&c.Interval, time.Second)
	orDefault(&c.Stable, 10*time.Second)
	orDefault(&c.Contact, 2*time.Second)
	orDefault(&c.Dead, 30*time.Second)
	orDefault(&c.Trailing, 1024)
}

// memberState is what the leader thinks of one server.
type memberState struct {
	health      Health
	healthy     bool
	stableSince time.Time // zero when not healthy
	silentSince time.Time // zero while it responds and stores
}

// stability remembers since when servers are healthy, within one term: a new
// leader knows nothing and starts from its own observations.
type stability struct {
	mu     sync.Mutex
	term   uint64
	since  time.Time
	states map[string]memberState
}

// observe updates the states from the newest health and returns a copy.
func (g *Group) observe(term uint64) map[string]memberState {
	health := g.contacts.health(term)
	now, last := g.cfg.Now(), g.raft.LastIndex()
	own := Health{LastContact: now, LastIndex: last, stored: g.overlap.clamp(last)}
	if since := g.overlap.storingSince.Load(); since != nil {
		own.owedSince = now.Add(-time.Since(*since))
	}
	health[g.id] = own
	return g.stability.update(g.cfg.Autopilot, now, term, last, g.servers(), health)
}

func (st *stability) update(cfg AutopilotConfig, now time.Time, term, last uint64, servers []raft.Server, health map[string]Health) map[string]memberState {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.term != term || st.states == nil {
		st.term, st.since, st.states = term, now, nil
	}
	next := make(map[string]memberState, len(servers))
	for _, s := range servers {
		id := string(s.ID)
		old, h := st.states[id], health[id]
		m := memberState{health: h, silentSince: h.LastContact}
		contact := !h.LastContact.IsZero() && now.Sub(h.LastContact) <= cfg.Contact
		stores := h.owedSince.IsZero() || now.Sub(h.owedSince) <= cfg.Contact
		switch {
		case contact && stores:
			m.silentSince = time.Time{}
		case contact:
			m.silentSince = h.owedSince
		case h.LastContact.IsZero():
			m.silentSince = st.since // never heard of in this term
		}
		m.healthy = contact && stores && h.LastIndex+cfg.Trailing >= last && !cfg.removed(id)
		if m.healthy {
			m.stableSince = old.stableSince
			if m.stableSince.IsZero() {
				m.stableSince = now
			}
		}
		next[id] = m
	}
	st.states = next
	out := make(map[string]memberState, len(next))
	for id, m := range next {
		out[id] = m
	}
	return out
}

type planAction uint8

const (
	planNothing planAction = iota
	planPromote
	planDemote
	planReplace // the server's vote goes to its Successor
	planRemove
)

type planStep struct {
	action planAction
	id     string
}

// judge gives a member the leader's opinion of it.
func (c *AutopilotConfig) judge(m *Member, st memberState, now time.Time) {
	m.Healthy, m.StableSince = st.healthy, st.stableSince
	m.Stable = st.healthy && now.Sub(st.stableSince) >= c.Stable
	m.Dead = !m.Leader && !st.silentSince.IsZero() && now.Sub(st.silentSince) >= c.Dead
}

// planVoters says which change of the configuration to make next. Pure.
//
// Who left for good is taken out first: its vote counts in every majority, and nobody
// will cast it. The rest is NextVoteChange.
func planVoters(cfg AutopilotConfig, now time.Time, self string, servers []raft.Server, states map[string]memberState) planStep {
	var members []Member
	var gone []string
	for _, s := range servers {
		m := Member{ID: string(s.ID), Voter: s.Suffrage == raft.Voter, Leader: string(s.ID) == self}
		if !m.Leader && cfg.removed(m.ID) {
			gone = append(gone, m.ID)
		} else {
			cfg.judge(&m, states[m.ID], now)
		}
		members = append(members, m)
	}
	for _, id := range gone {
		if checkChange(members, "", id) == nil {
			return planStep{planRemove, id}
		}
	}
	switch change := NextVoteChange(members, cfg.MaxVoters); {
	case change.Demote != "" && change.Promote != "":
		return planStep{planReplace, change.Demote}
	case change.Demote != "":
		return planStep{planDemote, change.Demote}
	case change.Promote != "":
		return planStep{planPromote, change.Promote}
	}
	return planStep{}
}

// VoteChange names a server that loses its vote, and one that then gets a vote. Either may be "".
type VoteChange struct{ Demote, Promote string }

// NextVoteChange is autopilot's next step, for members as the leader sees them.
//
// Voters come in odd numbers: an even one tolerates no more failures than the odd one below
// it, and needs one more disk for each commit. So a lone voter stays alone until two replicas
// are stable, and so on up to maxVoters.
//
// A dead voter is replaced, and stays as a replica until an operator removes it. It loses its
// vote first. While both voted, the majority would be larger, and the loss of the successor
// would end the quorum. Without a successor, or without a healthy majority, nothing happens.
func NextVoteChange(members []Member, maxVoters int) VoteChange {
	healthy, voters := tally(members, func(m Member) bool { return m.Voter })
	var dead []string
	candidates := 0
	for _, m := range members {
		if m.Voter && m.Dead {
			dead = append(dead, m.ID)
		}
		if !m.Voter && m.Stable {
			candidates++
		}
	}
	even := voters%2 == 0
	switch {
	case !safe(healthy, voters):
		return VoteChange{} // nothing could be committed
	case len(dead) > 0 && (even || voters > maxVoters):
		return VoteChange{Demote: slices.Min(dead)}
	case len(dead) > 0 && candidates > 0:
		return VoteChange{Demote: slices.Min(dead), Promote: firstReplica(members)}
	case even && voters < maxVoters && candidates > 0, !even && voters+2 <= maxVoters && candidates >= 2:
		return VoteChange{Promote: firstReplica(members)}
	}
	return VoteChange{}
}

// MarkDue sets Member.Due.
func MarkDue(members []Member, maxVoters int) {
	later := slices.Clone(members)
	for i := range later {
		later[i].Stable = later[i].Healthy
	}
	promotes := NextVoteChange(later, maxVoters).Promote != ""
	for i, m := range members {
		members[i].Due = promotes && m.Healthy && !m.Voter
	}
}

// safe reports whether healthy voters are a majority of voters.
func safe(healthy, voters int) bool { return healthy > voters/2 }

// autopilot is the leader's duty of keeping the right servers voting.
func (g *Group) autopilot(ctx context.Context, term uint64) {
	tick := time.NewTicker(g.cfg.Autopilot.Interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		step := planVoters(g.cfg.Autopilot, g.cfg.Now(), g.id, g.servers(), g.observe(term))
		if err := g.carryOut(ctx, step); err != nil && ctx.Err() == nil {
			g.log.Warn("change of voters failed, will look again", "server", step.id, "error", err)
		}
	}
}

func (g *Group) carryOut(ctx context.Context, step planStep) error {
	switch step.action {
	case planPromote:
		return g.Promote(ctx, step.id)
	case planDemote, planReplace:
		if may := g.cfg.Autopilot.MayDemote; may != nil {
			if err := may(ctx, step.id); err != nil {
				return err
			}
		}
		if step.action == planReplace {
			return g.configure(ctx, "replace", func(of *office) error { return g.passOnVote(of, step.id) })
		}
		return g.configure(ctx, "demote", func(of *office) error { return g.demote(of, step.id) })
	case planRemove:
		return g.RemoveServer(ctx, step.id)
	}
	return nil
}

// DemoteDead takes the vote of a dead voter that has no successor. Autopilot gives it back
// if the server returns. It refuses (ErrUnsafe) a server that is not Dead, and asks MayDemote.
func (g *Group) DemoteDead(ctx context.Context, id string) error {
	if g.leadership.office.Load() == nil {
		return g.notLeader()
	}
	if !memberOf(g.Members(), id).Dead {
		return fmt.Errorf("%w: node %s has not been silent for %v", ErrUnsafe, id, g.cfg.Autopilot.Dead)
	}
	return g.carryOut(ctx, planStep{planDemote, id})
}
