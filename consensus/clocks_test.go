package consensus

import (
	"context"
	"testing"
	"time"

	"holdfast/chaos/suite"
)

const twoDays = 48 * time.Hour

// A cluster starts after a night, and n1 leads.
func TestOnlyAMajorityOfClocksMakesTheTimeJump(t *testing.T) {
	suite.Mark(t, suite.Cluster, suite.RaceIfFull)
	const night = 8 * time.Hour
	for name, tc := range map[string]struct {
		own   time.Duration
		peers map[string]time.Duration
		err   error // of the other peers
		want  time.Duration
	}{
		"the leader is fast":   {own: twoDays, peers: map[string]time.Duration{"n2": 0, "n3": 0}},
		"the leader is slow":   {own: -twoDays, peers: map[string]time.Duration{"n2": 0, "n3": 0}},
		"a follower is fast":   {peers: map[string]time.Duration{"n2": twoDays, "n3": 0}},
		"a follower is silent": {peers: map[string]time.Duration{"n2": 0}, err: errCut},
		"one against one":      {own: twoDays, peers: map[string]time.Duration{"n2": 0}, err: errCut, want: -night},
		"all differ":           {own: twoDays, peers: map[string]time.Duration{"n2": time.Hour, "n3": 0}, want: -night},
		"a majority is fast":   {peers: map[string]time.Duration{"n2": twoDays, "n3": twoDays}, want: twoDays},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, 3, nil, func(t *testing.T, c *cluster) {
				c.startAll()
				c.must(testCommand{Key: "k", Value: "v"})
				elapse(time.Second)
				for i := range c.nodes {
					c.stop(i)
				}
				elapse(night)
				// Whoever wins the election plays n1.
				c.tune = func(cfg *Config) {
					self := cfg.ID
					cfg.Elapsed = time.Now
					cfg.Now = func() time.Time { return time.Now().Add(tc.own) }
					cfg.ReadClock = func(_ context.Context, id string) (time.Time, error) {
						if id == "n1" {
							id = self
						}
						if ahead, ok := tc.peers[id]; ok {
							return time.Now().Add(ahead), nil
						}
						return time.Time{}, tc.err
					}
				}
				c.startAll()
				for range 2 { // at once, and after time to drift
					c.leader()
					c.must(testCommand{Key: "k", Value: "w"})
					ahead := time.Until(time.Unix(0, c.leader().state.Now()))
					if (ahead - tc.want).Abs() > 8*time.Second {
						t.Fatalf("the state's time is %v ahead, want %v", ahead, tc.want)
					}
					elapse(100 * time.Second)
				}
			})
		})
	}
}

func TestTimeCatchesUpOnceAMajorityAgrees(t *testing.T) {
	c := newTimers()
	c.p.pollClocks = func() clockPoll { return clockPoll{at: c.elapsed} }
	c.state = c.wall.Add(-8 * time.Hour)
	c.p.witness(true) // from a leader that found no majority
	if behind := c.wall.Sub(c.lead()); behind != 8*time.Hour {
		t.Fatalf("without a majority the time is %v behind", behind)
	}
	c.p.stamps.record(clockPoll{at: c.elapsed, agreed: true, time: c.wall.UnixNano()})
	if got := c.lead(); !got.Equal(c.wall) {
		t.Errorf("the state's time is %v, the clocks' %v", got, c.wall)
	}
}

func TestAnEarlierPollDoesNotUndoSettingTheTimeBack(t *testing.T) {
	c := newTimers()
	var setBack time.Duration
	c.p.lastStamp = func() (int64, time.Duration) { return c.p.smNow(), setBack }
	c.p.pollClocks = func() clockPoll { return clockPoll{at: c.elapsed, agreed: true, time: c.wall.UnixNano()} }
	c.lead()
	c.wall, setBack = c.wall.Add(-twoDays), twoDays
	c.pass(time.Second)
	if got := c.lead().Add(-setBack); !got.Equal(c.wall) || c.p.time() != c.wall.UnixNano() {
		t.Errorf("the state's time is %v, the clock's %v", got, c.wall)
	}
}
