package consensus

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// clocksAgreeWithin is the skew that certificates tolerate too.
	clocksAgreeWithin = 5 * time.Minute
	// pollTimeout bounds the wait for the voters' clocks, and so the delay of the first
	// write after a start. It allows for new connections on a busy host.
	pollTimeout = 2 * time.Second
	// pollEvery is the leader's pause between polls, and pollRetry that after one without a majority.
	pollEvery, pollRetry = 10 * time.Second, time.Second
	// pollLifetime is how long the result of a poll counts.
	pollLifetime = 3 * pollEvery
)

// AgreedOffset returns the time that a majority of the voters' clocks have reached, if
// those clocks agree with each other. Each clock, and the result, is an offset from any
// one reference. offsets leaves out the voters that did not respond.
func AgreedOffset(offsets []time.Duration, voters int) (offset time.Duration, ok bool) {
	sorted := slices.Sorted(slices.Values(offsets))
	majority := voters/2 + 1
	for first := len(sorted) - majority; first >= 0; first-- {
		if sorted[first+majority-1]-sorted[first] <= clocksAgreeWithin {
			return sorted[first], true
		}
	}
	return 0, false
}

// clockPoll is what the voters' clocks said.
type clockPoll struct {
	at     time.Time // by the clock that nobody sets
	agreed bool
	time   int64 // if agreed, in Unix nanoseconds
}

func (p clockPoll) validAt(at time.Time) bool { return !p.at.IsZero() && at.Sub(p.at) < pollLifetime }

// watchClocks is the leader's duty that keeps the poll current.
func (g *Group) watchClocks(ctx context.Context, _ uint64) {
	for ctx.Err() == nil {
		result := g.pollClocks(ctx)
		if ctx.Err() != nil {
			return
		}
		g.proposer.stamps.record(result)
		if result.agreed {
			pause(ctx, pollEvery)
		} else {
			pause(ctx, pollRetry)
		}
	}
}

// pollClocks returns as soon as a majority agrees.
func (g *Group) pollClocks(ctx context.Context) clockPoll {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	type response struct {
		clock time.Time
		err   error
	}
	own, began := g.cfg.Now().Round(0), g.proposer.passing()
	servers := g.servers()
	responses := make(chan response, len(servers))
	asked := 0
	for _, server := range servers {
		if server.Suffrage != raft.Voter {
			continue
		}
		asked++
		if string(server.ID) == g.id {
			responses <- response{clock: own}
			continue
		}
		go func() {
			clock, err := g.cfg.ReadClock(ctx, string(server.ID))
			responses <- response{clock.Add(began.Sub(g.proposer.passing())), err}
		}()
	}
	var offsets []time.Duration
	for range asked {
		r := <-responses
		if r.err == nil {
			offsets = append(offsets, r.clock.Sub(own))
		}
		if offset, ok := AgreedOffset(offsets, asked); ok {
			return clockPoll{at: began, agreed: true, time: own.Add(offset).UnixNano()}
		}
	}
	return clockPoll{at: began}
}
