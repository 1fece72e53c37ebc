package scenario

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
)

// ErrVacant tells that nobody who is free has the role that a step aims at.
var ErrVacant = errors.New("no node with that role is free")

// Roles are who has which role at one moment, on any tier.
type Roles[N comparable] struct {
	Nodes  []N
	Voters []N
	Leader N // the zero value: nobody
	// Holder finds the node that runs most attempts, among some.
	Holder func([]N) (N, error)
	// Is tells whether a node is the n-th.
	Is func(node N, n int) bool
}

// Aim finds a step's targets. Of a link the two ends are told apart.
func (r Roles[N]) Aim(rng *rand.Rand, s Step) (targets, a, b []N, err error) {
	t := s.On
	if s.reports() {
		leads := func(n N) bool { return n == r.Leader }
		r.Nodes, r.Voters = slices.DeleteFunc(slices.Clone(r.Nodes), leads), slices.DeleteFunc(slices.Clone(r.Voters), leads)
	}
	if t.Role != Link {
		targets, err = r.pick(rng, t, nil)
		return targets, nil, nil, err
	}
	a, err = r.pick(rng, *t.A, nil)
	if err == nil {
		b, err = r.pick(rng, *t.B, a)
	}
	return slices.Concat(a, b), a, b, err
}

// pick finds the nodes with a role, none of those in not.
func (r Roles[N]) pick(rng *rand.Rand, t Target, not []N) ([]N, error) {
	var nobody N
	free := func(from []N) []N {
		return slices.DeleteFunc(slices.Clone(from), func(n N) bool { return slices.Contains(not, n) })
	}
	nodes, voters := free(r.Nodes), free(r.Voters)
	vacant := fmt.Errorf("%w: %s", ErrVacant, t)
	one := func(from []N) ([]N, error) {
		if len(from) == 0 {
			return nil, vacant
		}
		return []N{from[rng.IntN(len(from))]}, nil
	}
	switch t.Role {
	case Nothing, Clients:
		return nil, nil
	case All:
		return nodes, nil
	case Any:
		return one(nodes)
	case One:
		return one(slices.DeleteFunc(nodes, func(n N) bool { return !r.Is(n, t.N) }))
	case Leader:
		if r.Leader == nobody || slices.Contains(not, r.Leader) {
			return nil, vacant
		}
		return []N{r.Leader}, nil
	case Follower:
		return one(slices.DeleteFunc(voters, func(n N) bool { return n == r.Leader }))
	case Holder:
		n, err := r.Holder(nodes)
		if err != nil {
			return nil, err
		}
		return []N{n}, nil
	case Minority, Majority:
		if r.Leader == nobody {
			return nil, vacant
		}
		k := (len(r.Voters) - 1) / 2
		if t.Role == Majority {
			k++
		}
		rng.Shuffle(len(voters), func(i, j int) { voters[i], voters[j] = voters[j], voters[i] })
		if i := slices.Index(voters, r.Leader); i >= 0 && rng.IntN(2) == 0 {
			voters[0], voters[i] = voters[i], voters[0] // the leader is among them in half of the draws
		}
		return voters[:min(k, len(voters))], nil
	}
	return nil, fmt.Errorf("target %s: unknown role", t)
}

// reports tells that a step strikes a worker's reports on their way to the leader:
// those of the leader's own worker cross no network.
func (s Step) reports() bool {
	switch s.Fault {
	case "report-cut", "report-twice", "report-late":
		return true
	}
	return false
}

// ForGood tells that a step may cost a member for good, or change who votes. Of
// three voters one may go; while its successor does not vote yet, the end of
// another one ends the cluster, and that is no finding: such steps come one after
// the other.
func (s Step) ForGood() bool {
	switch s.Fault {
	case "join", "leave", "replace", "replace-all", "change-voters", "promote-during-snapshot", "flip-byte", "truncate", "lose-log", "lose-folder", "damage-snapshot":
		return true
	}
	return false
}

// Connected says which of n nodes reach each other in a partition of a shape.
func Connected(shape string, n int) func(a, b int) bool {
	switch shape {
	case "ring": // each its two neighbours
		return func(a, b int) bool { d := (a - b + n) % n; return d == 1 || d == n-1 }
	case "bridge": // the last reaches both halves
		half := (n - 1) / 2
		return func(a, b int) bool { return a == n-1 || b == n-1 || (a < half) == (b < half) }
	}
	return func(a, b int) bool { return (a < n/2) == (b < n/2) }
}
