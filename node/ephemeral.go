package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"holdfast/node/internal/work/ephemeral"
	"holdfast/node/internal/work/workspace"
	"holdfast/transport"
)

// This file is an ephemeral worker's side of its departure. Package ephemeral has the leader's.

const (
	// defaultNotice is the shortest that the large clouds give before they reclaim a spot machine.
	defaultNotice = 30 * time.Second
	// leaveRetry is the pause between two requests to leave.
	leaveRetry = 250 * time.Millisecond
	// idleLeaveTimeout bounds how long an idle worker takes no tasks because it tries to leave.
	idleLeaveTimeout = 2 * time.Minute
	// idleLeaveRetry is the pause between an idle worker's tries. Each has it register twice.
	idleLeaveRetry = 30 * time.Second
)

// ephemeralMark exists if an ephemeral token admitted the node.
func (f folder) ephemeralMark() string { return f.path("ephemeral") }

func (f folder) isEphemeral() bool {
	_, err := os.Stat(f.ephemeralMark())
	return err == nil
}

// markEphemeral also clears the mark of an interrupted attempt to join.
func (f folder) markEphemeral(is bool) error {
	if is {
		return writePrivate(f.ephemeralMark(), nil)
	}
	if err := os.Remove(f.ephemeralMark()); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

func (c *Config) notice() time.Duration { return cmp.Or(time.Duration(c.Notice), defaultNotice) }

func (c *Config) drainWithinNotice() Duration {
	return cmp.Or(c.NoticeDrain, min(c.Drain, Duration(c.notice()/6)))
}

// killWithinNotice is when commands are killed: after half of the notice. A longer drain than
// the default leaves them the same share of the rest, which is two fifths.
func (c *Config) killWithinNotice() time.Duration {
	notice, drain := c.notice(), time.Duration(c.NoticeDrain)
	return max(notice/2, drain+(notice-drain)*2/5)
}

func (c *Config) validateDeparture(bad func(key, format string, args ...any)) {
	if d := c.notice(); d < 5*time.Second || d > 24*time.Hour {
		bad("notice", "%v: want 5s to 24h", d)
	}
	if d, most := time.Duration(c.NoticeDrain), c.notice()*3/4; d < 0 || d > most {
		bad("notice_drain", "%v: want at most three quarters of the notice, %v", d, most)
	}
	if d := time.Duration(c.IdleExit); d != 0 && d < time.Second {
		bad("idle_exit", "%v: at least 1s, or 0s for never", d)
	}
}

// applyEphemeral checks the configuration against the kind of node.
func (n *Node) applyEphemeral() error {
	n.ephemeral = n.folder.isEphemeral()
	if !n.ephemeral && n.cfg.IdleExit != 0 && n.folder.initialised() {
		return errors.New("configuration: idle_exit is only for an ephemeral worker: remove it, or join with a token from 'holdfast token create --role worker --ephemeral'")
	}
	return nil
}

func (n *Node) connectEphemeral() {
	s := ephemeral.Feature.Of(n.features)
	s.Remove = n.removeMember
	s.RemoveAtALoss = n.removeMemberAtALoss
}

var errNoticeOver = errors.New("the notice ended before this worker had left the cluster; start it again to store what it still holds")

// drainAndLeave is the drain of an ephemeral worker. Commands have until killWithinNotice to end,
// and workspaces to store their memory. The rest is for the files that they leave.
func (n *Node) drainAndLeave(ctx context.Context) error {
	n.leaving.Store(true)
	notice := n.cfg.notice()
	ctx, cancel := context.WithTimeoutCause(ctx, notice, errNoticeOver)
	var draining sync.WaitGroup
	defer draining.Wait()
	defer cancel()
	kill := time.AfterFunc(n.cfg.killWithinNotice(), func() {
		n.worker.EndGraces()
		workspace.Feature.Of(n.features).GiveUpMemory()
	})
	defer kill.Stop()
	// A result that still cannot be stored would keep its task from running elsewhere.
	lastCall := time.AfterFunc(notice-notice/10, func() { n.worker.GiveUpResults() })
	defer lastCall.Stop()
	draining.Go(func() { n.drain(ctx) })
	// Each request also has the leader store the logs of the attempts that have ended so far.
	var obstacle error
	for {
		select {
		case <-time.After(leaveRetry):
		case <-ctx.Done():
			n.log.Warn("stopping without having left the cluster, which removes this worker unless it returns", "reason", obstacle)
			if context.Cause(ctx) != errNoticeOver { // the caller chose not to wait
				return nil
			}
			return errors.Join(errNoticeOver, obstacle)
		}
		err := n.askToLeave(ctx)
		if err == nil {
			n.log.Info("left the cluster")
			n.markRemoved()
			return nil
		}
		if obstacle == nil || ctx.Err() == nil {
			obstacle = err
		}
	}
}

// askToLeave returns nil once this worker has been removed.
func (n *Node) askToLeave(ctx context.Context) error {
	leader, err := n.locateLeader(ctx)
	if err == nil {
		err = n.rpc.Call(ctx, leader, ephemeral.MethodLeave, nil, nil)
	}
	// The removal closes the connection, usually before the response is sent.
	if transport.RevokedByPeer(err) || errors.Is(n.Cause(), ErrRemoved) {
		return nil
	}
	return err
}

// leaveWhenIdle ends the node once it has had no work for the configured time, and holds nothing unsaved.
func (n *Node) leaveWhenIdle() {
	idleFor := time.Duration(n.cfg.IdleExit)
	for idleFor > 0 && n.worker.AwaitIdle(n.ctx, idleFor) == nil {
		for idle := true; idle; idle = n.worker.StaysIdle(n.ctx, min(idleFor, idleLeaveRetry)) {
			err := n.tryToLeave()
			if err == nil {
				n.log.Info("left the cluster", "idle_for", idleFor)
				n.cancel(fmt.Errorf("%w: it was idle for %v", ErrRemoved, idleFor))
				return
			}
			if n.ctx.Err() != nil || n.draining.Load() {
				return
			}
			n.log.Info("this worker is idle, but cannot leave yet", "reason", err)
			n.reportLeaving(err)
			n.leaving.Store(false)
			if err := n.register(n.ctx); err != nil {
				n.workerEnded(err)
			}
		}
		n.reportLeaving(nil)
	}
}

// reportLeaving keeps the error of a try to leave for 'nodes get' and the status. nil clears it.
func (n *Node) reportLeaving(err error) {
	failure := ""
	if err != nil {
		failure = err.Error()
	}
	n.leaveFailure.Store(failure)
	n.outcomes.Report(ephemeral.Leaving, "", err)
}

func (n *Node) answerIdleExit(context.Context, string, []byte) (any, error) {
	failure, _ := n.leaveFailure.Load().(string)
	return ephemeral.IdleExit{After: time.Duration(n.cfg.IdleExit), Failure: failure}, nil
}

// tryToLeave first withdraws the worker's offer, so that no task is assigned while it leaves.
func (n *Node) tryToLeave() error {
	ctx, cancel := context.WithTimeout(n.ctx, idleLeaveTimeout)
	defer cancel()
	n.leaving.Store(true)
	if err := n.register(ctx); err != nil {
		return err
	}
	return n.askToLeave(ctx)
}
