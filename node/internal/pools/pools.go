// Package pools knows the groups of ephemeral workers that an autoscaler starts on demand, and
// sums up that demand. Everything is derived from the state on request.
package pools

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/settings"
)

const (
	maxPools = 32
	// defaultStartWithin allows for a machine's boot and a few refused requests for one.
	defaultStartWithin = 10 * time.Minute
)

// Pool is an operator's promise that workers with some labels are started when work waits for them.
type Pool struct {
	Name        string            `json:"name"`
	Labels      map[string]string `json:"labels,omitempty"`
	StartWithin client.Duration   `json:"start_within,omitempty"`
}

var setting = settings.Define("workers.pools", "Pools of ephemeral workers that scale from zero, each with a name, its workers' labels, and start_within (default 10m).",
	[]Pool{}, settings.NamedList(maxPools, func(p Pool) (string, error) {
		if p.StartWithin < 0 {
			return p.Name, errors.New("start_within must not be negative")
		}
		return p.Name, nil
	}))

// All returns the pools in the operator's order. The list is shared.
func All(r fsm.Reader) []Pool { return setting.Get(r) }

// For returns the first pool whose workers meet a shape's constraints.
func For(pools []Pool, s *fsm.Shape) (Pool, bool) {
	for _, p := range pools {
		labels := p.workerLabels()
		unmet := slices.ContainsFunc(s.Constraints, func(c fsm.Constraint) bool { return !c.Matches(labels) })
		if !unmet {
			return p, true
		}
	}
	return Pool{}, false
}

// MayStart reports whether a worker for a shape may yet be started. While a pool has workers,
// they show what it can run.
func MayStart(state *fsm.State, s *fsm.Shape) bool {
	pool, served := For(All(state), s)
	return served && !slices.ContainsFunc(state.Nodes(), func(n fsm.NodeView) bool { return n.Up() && !n.Closed() && pool.Has(n) })
}

// Timeout is how long the pool may stay empty while work waits for it.
func (p Pool) Timeout() time.Duration {
	return cmp.Or(time.Duration(p.StartWithin), defaultStartWithin)
}

// Has reports whether a node is one of the pool's workers.
func (p Pool) Has(n fsm.NodeView) bool {
	lacks := slices.ContainsFunc(p.workerLabels(), func(l fsm.Label) bool { return !slices.Contains(n.Labels, l) })
	return !lacks
}

// workerLabels includes those that the leader adds.
func (p Pool) workerLabels() []fsm.Label {
	labels := []fsm.Label{{Key: fsm.LabelWorkerOnly, Value: "true"}, {Key: fsm.LabelEphemeral, Value: "true"}}
	for _, key := range slices.Sorted(maps.Keys(p.Labels)) {
		labels = append(labels, fsm.Label{Key: key, Value: p.Labels[key]})
	}
	return labels
}
