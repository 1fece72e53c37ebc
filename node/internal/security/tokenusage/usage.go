package tokenusage

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/security/events"
)

const (
	method        = "tokenusage.pending"
	flushInterval = time.Minute
	flushTokens   = 1000 // per command
	peerTimeout   = time.Second
)

// Counter holds the usage that this node has not stored yet.
type Counter struct {
	host    *feature.Host
	mu      sync.Mutex
	pending map[string]fsm.TokenUsage
}

// Feature gives a node's Counter.
var Feature = feature.Define(func(h *feature.Host) (*Counter, error) {
	c := &Counter{host: h, pending: map[string]fsm.TokenUsage{}}
	h.RPC.Handle(method, func(ctx context.Context, _ string, _ []byte) (any, error) { return c.unstored(ctx) })
	h.Every(flushInterval, "store token usage", c.flush)
	watchSuspended(h)
	return c, nil
})

// Add counts requests of a token.
func (c *Counter) Add(id string, requests int) {
	use := fsm.TokenUsage{ID: id, Count: uint64(requests), LastUsed: c.host.Now().UnixNano()}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending[id] = c.pending[id].Plus(use)
}

func (c *Counter) unstored(context.Context) ([]fsm.TokenUsage, error) {
	view := c.host.State.View()
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.pending, func(id string, u fsm.TokenUsage) bool {
		_, exists := fsm.FindToken(view, id)
		return !exists || u.Count == 0
	})
	return slices.Collect(maps.Values(c.pending)), nil
}

// flush keeps what it cannot store for the next time.
func (c *Counter) flush(ctx context.Context) error {
	all, _ := c.unstored(ctx)
	for batch := range slices.Chunk(all, flushTokens) {
		if _, err := c.host.Propose(ctx, "node:"+c.host.NodeID, fsm.CmdAddTokenUsage, fsm.AddTokenUsage{Usage: batch}); err != nil {
			return err
		}
		c.mu.Lock()
		for _, stored := range batch {
			u := c.pending[stored.ID]
			u.Count -= min(u.Count, stored.Count)
			c.pending[stored.ID] = u
		}
		c.mu.Unlock()
	}
	return nil
}

// Totals returns the usage by token ID: what is stored, plus what the nodes that
// respond in time have counted since.
func (c *Counter) Totals(ctx context.Context) map[string]fsm.TokenUsage {
	all := fsm.TokenUsages.List(c.host.State, "")
	byNode, _ := events.Gather(ctx, c.host, method, nil, peerTimeout, c.unstored)
	for _, pending := range byNode {
		all = append(all, pending...)
	}
	totals := map[string]fsm.TokenUsage{}
	for _, u := range all {
		totals[u.ID] = totals[u.ID].Plus(u)
	}
	return totals
}

// Totals is Counter.Totals for a host that may lack the feature.
func Totals(ctx context.Context, h *feature.Host) map[string]fsm.TokenUsage {
	if !h.Has(Feature) {
		return nil
	}
	return Feature.Of(h).Totals(ctx)
}
