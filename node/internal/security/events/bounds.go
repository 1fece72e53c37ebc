package events

import (
	"context"
	"maps"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/share"
)

// This file bounds the memory of searches. A search waits for it before any node reads a file,
// since a later refusal would waste that work.

const (
	searchBytes = 64 << 20 // for the pages of all searches that this node has been asked for
	searchWait  = 10 * time.Second
	// eventBytes is about the most that an event takes in memory.
	eventBytes = MaxCommandBytes + 500
	// freeEvents is the largest limit for which a search is not charged.
	freeEvents = share.FreeBytes / eventBytes
)

// askNodes returns a page from each node that responds, and the other nodes.
type askNodes func([]fsm.NodeView, client.EventQuery) (map[string]page, []client.MissingNode, error)

// search asks the nodes within the share of a namespace.
func (s *Service) search(ctx context.Context, namespace string, nodes []fsm.NodeView, q client.EventQuery, ask askNodes) (map[string]page, []client.MissingNode, error) {
	if q.Summary || q.Limit <= freeEvents {
		return ask(nodes, q)
	}
	if q.Cursor != "" {
		return s.follow(ctx, namespace, nodes, q, ask)
	}
	release, err := s.reserve(ctx, namespace, len(nodes)*q.Limit)
	if err != nil {
		return nil, nil, pipeline.Errorf(client.CodeOverloaded, "too many searches of events are running: try again later, or with a lower limit")
	}
	defer release()
	return ask(nodes, q)
}

// follow asks for a few events first. Followers have a high limit and mostly get nothing,
// so they would otherwise fill the share while they wait for a dead node.
func (s *Service) follow(ctx context.Context, namespace string, nodes []fsm.NodeView, q client.EventQuery, ask askNodes) (map[string]page, []client.MissingNode, error) {
	short := q
	short.Limit = freeEvents
	pages, missing, err := ask(nodes, short)
	withMore := slices.DeleteFunc(slices.Clone(nodes), func(n fsm.NodeView) bool { return !pages[string(n.ID)].More })
	if err != nil || len(withMore) == 0 {
		return pages, missing, err
	}
	release, err := s.reserve(ctx, namespace, len(withMore)*q.Limit)
	if err != nil {
		return pages, missing, nil // they say that there is more
	}
	defer release()
	longer, _, err := ask(withMore, q) // for a node that fails now, the short page stands
	maps.Copy(pages, longer)
	return pages, missing, err
}

func (s *Service) reserve(ctx context.Context, namespace string, events int) (release func(), err error) {
	bytes := min(events*eventBytes, searchBytes/4) // so that it fits, however many nodes there are
	return s.searches.Take(ctx, share.Claim{Namespace: namespace, Amount: int64(bytes)}, searchWait)
}
