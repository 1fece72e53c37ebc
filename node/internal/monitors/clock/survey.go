package clock

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/consensus"
	"holdfast/node/internal/lib/rpc"
)

const (
	// methodRead goes to any node: none -> Unix nanoseconds.
	methodRead = "clock.read"

	// tolerance is far above the error of a synchronized clock, and below what breaks certificates.
	tolerance = time.Minute
	// surveyTimeout is short because the cluster's status waits for a survey.
	surveyTimeout = 750 * time.Millisecond
	// surveyLifetimePerNode bounds the calls that polling the status can cause.
	surveyLifetimePerNode = 200 * time.Millisecond
	// surveyCalls leaves most of the transport's dials to Raft and tasks.
	surveyCalls = 32
)

var errLost = errors.New("the node is lost")

// Reader returns a function for consensus.Config.ReadClock.
func Reader(peers *rpc.Client) func(context.Context, string) (time.Time, error) {
	return func(ctx context.Context, id string) (time.Time, error) {
		var now int64
		err := peers.Call(ctx, id, methodRead, nil, &now)
		return time.Unix(0, now), err
	}
}

// reading is a node's clock at one moment.
type reading struct {
	id, name string
	voter    bool
	clock    time.Time
	at       time.Time // by the monotonic clock
	err      error
}

func (s *Service) recentSurvey(ctx context.Context) []reading {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.surveyedAt) > time.Duration(len(s.readings))*surveyLifetimePerNode {
		s.readings = s.survey(context.WithoutCancel(ctx)) // others wait for it too
		s.surveyedAt = time.Now()
	}
	return s.readings
}

// survey reads every node's clock, the voters' first.
func (s *Service) survey(ctx context.Context) []reading {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	var readings []reading
	voters := s.Voters()
	for _, n := range s.host.State.Nodes() {
		r := reading{id: string(n.ID), name: cmp.Or(n.Name, string(n.ID)), voter: slices.Contains(voters, string(n.ID))}
		if n.Lost {
			r.err = errLost
		}
		if r.voter {
			readings = slices.Insert(readings, 0, r)
		} else if n.Registered && !n.Removed {
			readings = append(readings, r)
		}
	}
	var calls errgroup.Group
	calls.SetLimit(surveyCalls)
	for i := range readings {
		r := &readings[i]
		calls.Go(func() error {
			if r.id == s.host.NodeID {
				r.clock, r.err = s.host.Now().Round(0), nil
			} else if r.err == nil {
				r.clock, r.err = Reader(s.host.Peers)(ctx, r.id)
			}
			r.at = time.Now()
			return nil
		})
	}
	_ = calls.Wait() // each reading has its own error
	return readings
}

func (s *Service) compare(readings []reading) client.ClockStatus {
	return compareAt(readings, s.host.ClusterTime(), time.Now())
}

// compareAt judges the readings at a moment of the monotonic clock.
func compareAt(readings []reading, clusterTime, now time.Time) client.ClockStatus {
	offsetOf := func(r reading) time.Duration { return r.clock.Add(now.Sub(r.at)).Sub(clusterTime) }
	var offsets []time.Duration
	voters := 0
	for _, r := range readings {
		if !r.voter {
			continue
		}
		voters++
		if r.err == nil {
			offsets = append(offsets, offsetOf(r))
		}
	}
	status := client.ClockStatus{Time: clusterTime.UTC(), Nodes: []client.NodeClock{}}
	agreed, ok := consensus.AgreedOffset(offsets, voters)
	if ok {
		status.Agreed = new(status.Time.Add(agreed))
		status.Wrong = agreed.Abs() > tolerance
	}
	for _, r := range readings {
		n := client.NodeClock{ID: r.id, Name: r.name, Voter: r.voter}
		if r.err != nil {
			n.Error = r.err.Error()
		} else {
			ahead := offsetOf(r) - agreed
			n.Ahead = ahead.Round(time.Millisecond).Seconds()
			n.Wrong = ahead.Abs() > tolerance
		}
		status.Nodes = append(status.Nodes, n)
	}
	slices.SortFunc(status.Nodes, func(a, b client.NodeClock) int { return cmp.Compare(a.Name, b.Name) })
	return status
}
