package consensus

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
)

// What the voters can do without.
//
// A server is healthy while it responds, stores what it is sent, and is not far behind:
// see stability.update. Everything here, and autopilot, counts by that one judgement.

// tally counts the voters, and those of them that are healthy.
func tally(members []Member, votes func(Member) bool) (healthy, voters int) {
	for _, m := range members {
		if !votes(m) {
			continue
		}
		voters++
		if m.Healthy {
			healthy++
		}
	}
	return healthy, voters
}

// Tolerates returns how many of the healthy voters may fail, whichever they are, while
// the rest can elect a leader and commit.
func Tolerates(members []Member) int {
	spare := func(votes func(Member) bool) int {
		healthy, voters := tally(members, votes)
		return max(0, healthy-(voters/2+1))
	}
	// A change that is not committed may be lost with the leader.
	with := spare(func(m Member) bool { return m.Voter || m.Changing })
	without := spare(func(m Member) bool { return m.Voter && !m.Changing })
	return min(with, without)
}

// Successor returns the healthy replica that gets a vote when the voter id loses its
// own, or "". An even number of voters needs none: it tolerates as much with one fewer.
func Successor(members []Member, id string) string {
	_, voters := tally(members, func(m Member) bool { return m.Voter })
	if voters%2 == 0 || !memberOf(members, id).Voter {
		return ""
	}
	return firstReplica(members)
}

// firstReplica returns the replica that has been healthy for longest, or "". Among equals the
// ID decides, so that the choice does not depend on the order of the configuration.
func firstReplica(members []Member) string {
	replicas := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Voter || !m.Healthy })
	if len(replicas) == 0 {
		return ""
	}
	return slices.MinFunc(replicas, func(a, b Member) int {
		return cmp.Or(a.StableSince.Compare(b.StableSince), cmp.Compare(a.ID, b.ID))
	}).ID
}

// memberOf returns the zero Member for a server that is none.
func memberOf(members []Member, id string) Member {
	i := slices.IndexFunc(members, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return Member{}
	}
	return members[i]
}

// checkChange fails unless a majority of the voters is healthy once the server gains has
// a vote and the server loses has none. Either may be "".
func checkChange(members []Member, gains, loses string) error {
	if gains != "" && !memberOf(members, gains).Healthy {
		return fmt.Errorf("%w: node %s is not healthy", ErrUnsafe, gains)
	}
	healthy, voters := tally(members, func(m Member) bool { return m.ID == gains || m.Voter && m.ID != loses })
	if safe(healthy, voters) {
		return nil
	}
	change := "without node " + loses
	if loses == "" {
		change = "with node " + gains
	}
	return fmt.Errorf("%w: %s %d of %d voters would be healthy, which is no majority", ErrUnsafe, change, healthy, voters)
}

// JudgeRemoval is CheckRemoval by the members' known health, without a proof of it.
func JudgeRemoval(members []Member, id string) error {
	if !memberOf(members, id).Voter {
		return nil
	}
	return checkChange(members, Successor(members, id), id)
}

// CheckRemoval fails with ErrUnsafe if Expel would now leave no majority of healthy voters.
func (g *Group) CheckRemoval(ctx context.Context, id string) error {
	if !memberOf(g.Members(), id).Voter {
		return nil
	}
	_, err := g.planRemoval(ctx, id)
	return err
}

// planRemoval returns the successor of the voter id, if the group can do without it.
func (g *Group) planRemoval(ctx context.Context, id string) (string, error) {
	successor := ""
	err := g.checkProven(ctx, id, func(members []Member) error {
		successor = Successor(members, id)
		return checkChange(members, successor, id)
	})
	return successor, err
}

// proofPoll is how often checkProven looks at the servers' responses.
const proofPoll = 5 * time.Millisecond

// checkProven runs a check on members whose health is proven. In an idle group a stalled
// disk does not show, so it appends an empty entry, and counts only the servers that
// store it. It does not wait for the server leaving.
func (g *Group) checkProven(ctx context.Context, leaving string, check func([]Member) error) error {
	of := g.leadership.office.Load()
	if of == nil {
		return g.notLeader()
	}
	if err := check(g.Members()); err != nil {
		return err
	}
	wait, cancel := context.WithTimeout(ctx, g.cfg.Autopilot.Contact)
	defer cancel()
	index := g.appendEmpty(wait)
	for {
		members := g.Members()
		complete := true
		for i, m := range members {
			if m.Healthy && m.stored < index && m.ID != leaving {
				members[i].Healthy = false
				complete = false
			}
		}
		if of.ctx.Err() != nil {
			return g.notLeader()
		}
		if complete || wait.Err() != nil {
			return check(members)
		}
		pause(wait, proofPoll)
	}
}

// appendEmpty starts to append an entry without commands, and returns an index that no
// server had stored before. If an earlier entry is stuck, no server reaches it.
func (g *Group) appendEmpty(ctx context.Context) uint64 {
	index := g.raft.LastIndex() + 1
	release, err := g.proposer.hold(ctx) // keeps the stamps in order
	if err != nil {
		return index
	}
	defer release()
	g.raft.Apply(g.cfg.EncodeBatch(g.proposer.stamp(), nil), g.cfg.Timing.Election)
	return index
}
