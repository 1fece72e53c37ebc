package formation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// Status is what a server says of itself. A member sets only Cluster.
type Status struct {
	Cluster  string `cbor:"1,keyasint,omitempty"`
	Process  uint64 `cbor:"2,keyasint,omitempty"` // random, and new at each start
	Attempts uint64 `cbor:"3,keyasint,omitempty"` // to join or found
	Busy     bool   `cbor:"4,keyasint,omitempty"` // in such an attempt
	Peers    string `cbor:"5,keyasint,omitempty"` // its list, sorted
}

// Response is the status of the server at an address, or why there is none.
type Response struct {
	Addr string
	Status
	Err error
	// Discovered marks an address of the name that all servers share, rather than one of the peers.
	Discovered bool
}

// Actions are a Candidate's effects.
type Actions interface {
	// Survey asks every peer, and returns the responses in the order of the list. Those of the
	// discovered addresses follow, sorted; a failed lookup is one response with an error.
	Survey(ctx context.Context) []Response
	// Join and Found store the node's identity. After an error, it has none.
	Join(ctx context.Context, addr string) error
	Found(ctx context.Context) error
}

// Candidate is one process of a server that has no cluster.
type Candidate struct {
	mu     sync.Mutex
	status Status
}

// NewCandidate takes a random number and the addresses of all servers.
func NewCandidate(process uint64, peers []string) *Candidate {
	sorted := slices.Sorted(slices.Values(peers))
	return &Candidate{status: Status{Process: process, Peers: strings.Join(sorted, ",")}}
}

// Status is the response to a survey.
func (c *Candidate) Status() Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.status
}

// Try returns nil once the server has a cluster, and otherwise why it has to wait.
func (c *Candidate) Try(ctx context.Context, do Actions) error {
	first := do.Survey(ctx)
	if slices.ContainsFunc(first, isMember) {
		return c.attempt(func() error { return JoinAny(ctx, do, first) })
	}
	if err := c.mayFound(first); err != nil {
		return err
	}
	return c.attempt(func() error {
		second := do.Survey(ctx)
		if !slices.EqualFunc(first, second, func(a, b Response) bool { return a.Addr == b.Addr }) {
			return errors.New("the addresses of the servers' name have changed")
		}
		for i, again := range second {
			isSelf := first[i].Process == c.Status().Process
			changed := again.Err != nil || again.Status != first[i].Status
			if changed && !isSelf {
				return fmt.Errorf("%s did not confirm that it has no cluster", again.Addr)
			}
		}
		return do.Found(ctx)
	})
}

func isMember(r Response) bool { return r.Err == nil && r.Cluster != "" }

func (c *Candidate) attempt(run func() error) error {
	c.mu.Lock()
	c.status.Attempts++
	c.status.Busy = true
	c.mu.Unlock()
	err := run()
	if err != nil {
		c.mu.Lock()
		c.status.Busy = false
		c.mu.Unlock()
	}
	return err
}

// mayFound checks that every peer is idle, and that this process is the one to go ahead.
func (c *Candidate) mayFound(survey []Response) error {
	own := c.Status()
	addrs := map[uint64]string{} // by process
	lowest := own.Process
	var obstacles []error
	for _, r := range survey {
		switch {
		case r.Err != nil:
			obstacles = append(obstacles, fmt.Errorf("%s has not said whether it has a cluster: %w", r.Addr, r.Err))
		case r.Busy:
			obstacles = append(obstacles, fmt.Errorf("%s is founding or joining a cluster", r.Addr))
		case r.Discovered: // it can only object
		case r.Peers != own.Peers:
			obstacles = append(obstacles, fmt.Errorf("%s has the peers %.500q: give every server the same list", r.Addr, r.Peers))
		case addrs[r.Process] != "":
			obstacles = append(obstacles, fmt.Errorf("%s and %s lead to the same server", addrs[r.Process], r.Addr))
		default:
			addrs[r.Process] = r.Addr
			lowest = min(lowest, r.Process)
		}
	}
	switch {
	case len(obstacles) > 0:
		return errors.Join(obstacles...)
	case addrs[own.Process] == "":
		return errors.New("no peer has a cluster yet, and this server founds none because it is not among the peers")
	case lookupIsStale(survey, own.Process):
		return errors.New("the servers' name does not lead to this server yet, so it may lack others too")
	case lowest != own.Process:
		return fmt.Errorf("%s is about to found the cluster", addrs[lowest])
	}
	return nil
}

// lookupIsStale reports whether addresses were discovered, but not that of the process which asked.
func lookupIsStale(survey []Response, process uint64) bool {
	discovered := slices.DeleteFunc(slices.Clone(survey), func(r Response) bool { return !r.Discovered })
	hasSelf := slices.ContainsFunc(discovered, func(r Response) bool { return r.Process == process })
	return len(discovered) > 0 && !hasSelf
}

// JoinAny joins through the first member in a survey that admits the node. It is all that a worker does.
func JoinAny(ctx context.Context, do Actions, survey []Response) error {
	var member Response
	for _, r := range survey {
		if !isMember(r) {
			continue
		}
		if member.Cluster != "" && member.Cluster != r.Cluster {
			return fmt.Errorf("%s and %s belong to different clusters: correct the peers, or empty the data directory of the wrong server", member.Addr, r.Addr)
		}
		member = r
	}
	obstacles := []error{errors.New("no peer has admitted this node")}
	for _, r := range survey {
		err := r.Err
		if isMember(r) {
			err = do.Join(ctx, r.Addr)
		} else if err == nil {
			err = errors.New("it has no cluster yet")
		}
		if err == nil {
			return nil
		}
		obstacles = append(obstacles, fmt.Errorf("%s: %w", r.Addr, err))
	}
	return errors.Join(obstacles...)
}
