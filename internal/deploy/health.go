package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/client"
)

const pollInterval = 500 * time.Millisecond

// finalError ends polling at once.
type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// poll repeats check until it succeeds. A timeout of 0 means none.
func poll(ctx context.Context, timeout time.Duration, check func() error) error {
	for start := time.Now(); ; {
		err := check()
		if _, final := err.(finalError); final || err == nil {
			return err
		}
		if timeout > 0 && time.Since(start) > timeout {
			return fmt.Errorf("gave up after %v: %w", timeout, err)
		}
		select {
		case <-time.After(max(pollInterval, min(time.Since(start)/20, 10*time.Second))):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (m *machine) cluster(ctx context.Context) (client.ClusterStatus, error) {
	return query[client.ClusterStatus](ctx, m, "", "api", "cluster", "status")
}

func (m *machine) nodes(ctx context.Context) ([]client.Node, error) {
	list, err := query[client.NodeList](ctx, m, "", "api", "nodes", "list")
	return list.Nodes, err
}

// node returns the cluster's record of m. A server is asked itself: a
// linearizable read shows that it has caught up with the leader.
func (f *Fleet) node(ctx context.Context, m *machine) (client.Node, error) {
	server := m
	if !m.isServer() {
		server = f.control
	}
	return query[client.Node](ctx, server, "", "api", "nodes", "get", "--", m.nodeID)
}

// awaitHealthy waits until the node has been a live member for the duration
// steady, without restarting, and runs tasks if the one described by before did.
func (f *Fleet) awaitHealthy(ctx context.Context, m *machine, before client.Node, steady time.Duration) error {
	m.progress("waiting for the node")
	m.PID = 0
	check := func() error {
		pid, err := query[int](ctx, m, "", "pid")
		if err != nil {
			return err
		}
		if m.isFinishing() && pid == 0 { // it leaves as soon as it is empty
			if n, err := f.node(ctx, m); err == nil && n.State == "removed" {
				return nil
			}
		}
		if m.PID = cmp.Or(m.PID, pid); pid == 0 || pid != m.PID {
			return finalError{errors.New("the node exited")}
		}
		switch n, err := f.node(ctx, m); {
		case err != nil:
			return err
		case n.State == "lost" || n.State == "removed":
			return fmt.Errorf("the node is %s: check that the hosts can reach each other over UDP", n.State)
		case before.CPUMillis > 0 && n.CPUMillis == 0:
			return fmt.Errorf("the node runs no tasks: %s", cmp.Or(n.NoTasks, "it has not registered"))
		}
		return nil
	}
	var since time.Time
	err := poll(ctx, f.opt.HealthTimeout+steady, func() error {
		if err := check(); err != nil {
			since = time.Time{}
			return err
		}
		if since = cmp.Or(since, time.Now()); time.Since(since) < steady {
			m.progress("checking that it stays healthy")
			return errors.New("the node does not stay healthy")
		}
		return nil
	})
	if err != nil {
		log, _ := m.output(ctx, "", "log")
		return fmt.Errorf("health check: %w\n%s", err, log)
	}
	m.progress("healthy")
	return nil
}

// awaitCluster waits until the cluster has a leader and passes check.
func (f *Fleet) awaitCluster(ctx context.Context, check func(client.ClusterStatus) error) (client.ClusterStatus, error) {
	return f.awaitLeader(ctx, f.opt.HealthTimeout, check)
}

func (f *Fleet) awaitLeader(ctx context.Context, timeout time.Duration, check func(client.ClusterStatus) error) (status client.ClusterStatus, err error) {
	err = poll(ctx, timeout, func() (err error) {
		if status, err = f.control.cluster(ctx); err != nil {
			return err
		}
		if status.Leader == "" {
			return errors.New("the cluster has no leader: a majority of its voters must be running and able to reach each other")
		}
		return check(status)
	})
	return status, err
}

// votersHealthy is the condition for restarting a node.
func votersHealthy(s client.ClusterStatus) error {
	if i := slices.IndexFunc(s.Members, func(m client.Member) bool { return !m.Healthy && m.Role != "replica" }); i >= 0 {
		return fmt.Errorf("voter %s is unhealthy: repair or remove it first", cmp.Or(s.Members[i].Name, s.Members[i].ID))
	}
	return nil
}

// stallShows is how long after a write the status shows a voter that has not stored it.
const stallShows = 3 * time.Second

// votersStayHealthy returns a check for use after a write, such as a drain. It passes once
// votersHealthy has held for long enough to prove that every voter's disk works.
func votersStayHealthy() func(client.ClusterStatus) error {
	var since time.Time
	return func(s client.ClusterStatus) error {
		if err := votersHealthy(s); err != nil {
			since = time.Time{}
			return err
		}
		since = cmp.Or(since, time.Now())
		if time.Since(since) < stallShows {
			return errors.New("the voters do not stay healthy")
		}
		return nil
	}
}
