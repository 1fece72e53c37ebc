package batch

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/work/sessions"
	"holdfast/sandbox"
)

// idleGrace lets an idle sandbox report which of its limits a failed command has reached.
const idleGrace = time.Second

// turn is one task's command in its batch's sandbox. To the rest of the node it is a
// sandbox that ends with the command.
type turn struct {
	sandbox.Instance
	done   chan struct{}
	result sandbox.Result
	used   func() sandbox.Usage // since the turn began

	mu          sync.Mutex
	interrupted bool // by Kill or Stop
	passedOn    bool // the command has succeeded, and the sandbox is the next task's
}

// A turn takes further commands in the way that its sandbox does.
type (
	hostTurn struct {
		*turn
		sandbox.Host
	}
	agentTurn struct {
		*turn
		sandbox.Agent
	}
)

func startTurn(ctx context.Context, instance sandbox.Instance, a *attempt.Attempt) sandbox.Instance {
	t := &turn{Instance: instance, done: make(chan struct{}), used: sandbox.Measure(instance)}
	command := sandbox.Command{Command: a.Sandbox.Command, Env: a.Sandbox.Env, WorkDir: a.Sandbox.WorkDir, Ending: a.Sandbox.Ending}
	go t.run(ctx, command, a.Streams)
	if host, direct := instance.(sandbox.Host); direct {
		return hostTurn{t, host}
	}
	return agentTurn{t, instance.(sandbox.Agent)}
}

func (t *turn) run(ctx context.Context, command sandbox.Command, out sandbox.Streams) {
	defer close(t.done)
	stop := context.AfterFunc(ctx, func() { t.Kill(sandbox.EndCancelled) })
	defer stop()
	weaker, notEnforced := t.Instance.(sandbox.Meter).Caveats()
	res := sessions.RunAlone(t.Instance, command, out.Stdout, out.Stderr)
	// The sandbox remembers a limit, so the next task would be blamed too.
	mayNameLimit := res.Message != "" && !sandbox.OnlyNamesKilled(res.Message)
	atLimit := mayNameLimit || t.Instance.(sandbox.LimitWatcher).ReachedLimit()

	t.mu.Lock()
	interrupted := t.interrupted
	t.passedOn = !interrupted && !atLimit && res.Reason == sandbox.EndExit && res.ExitCode == 0
	t.mu.Unlock()
	if !t.passedOn {
		res = t.endSandbox(res, interrupted)
	}
	if warner, ok := t.Instance.(mountWarner); ok && !strings.Contains(res.Message, warner.MountWarning()) {
		res.Message = strings.TrimPrefix(res.Message+"; "+warner.MountWarning(), "; ")
	}
	res.Usage = t.used()
	res.Weaker = weaker
	res.NotEnforced = notEnforced
	t.result = res
}

// endSandbox ends the sandbox of a command that did not succeed or reached a limit, and adds what it knows of the cause.
func (t *turn) endSandbox(res sandbox.Result, interrupted bool) sandbox.Result {
	killedForMemory := t.Load().MemoryKills > 0
	failedByItself := res.Reason == sandbox.EndExit && res.ExitCode != 0 || res.Reason == sandbox.EndSignal
	if !interrupted {
		if res.Reason == sandbox.EndLost { // it is probably ending, and Stop would replace its reason
			select {
			case <-t.Instance.Done():
			case <-time.After(idleGrace):
			}
		}
		t.Instance.Stop(sandbox.EndCancelled, idleGrace)
	}
	end := t.Instance.Wait()
	switch {
	case interrupted:
		res.Reason = end.Reason
		res.Message = end.Message
		res.MemoryReached = end.MemoryReached
	case res.Reason == sandbox.EndLost && end.Reason != sandbox.EndCancelled && end.Reason != sandbox.EndExit:
		end.Message = cmp.Or(end.Message, res.Message)
		return end
	case killedForMemory && failedByItself && end.MemoryReached: // as without a batch
		res.Reason = sandbox.EndOutOfMemory
	case killedForMemory && failedByItself: // the machine ran out of it
		res.Reason = sandbox.EndLost
		res.Message = end.Message
	}
	res.MemoryKills = end.MemoryKills
	res.MemoryReached = res.MemoryReached || end.MemoryKills > 0 && end.MemoryReached
	res.PIDsReached, res.MaxPIDs, res.NodePIDs = end.PIDsReached, end.MaxPIDs, end.NodePIDs
	res.TmpFull = end.TmpFull
	res.ShmFull = end.ShmFull
	res.ScratchFull = end.ScratchFull
	res.TmpTookMemory = end.TmpTookMemory
	return res
}

// interrupt calls end unless the sandbox has been passed on.
func (t *turn) interrupt(end func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.passedOn {
		t.interrupted = true
		end()
	}
}

func (t *turn) Kill(reason sandbox.EndReason) {
	t.interrupt(func() { t.Instance.Kill(reason) })
}

func (t *turn) Stop(reason sandbox.EndReason, grace time.Duration) {
	t.interrupt(func() { t.Instance.Stop(reason, grace) })
}

func (t *turn) Done() <-chan struct{} { return t.done }

func (t *turn) Wait() sandbox.Result {
	<-t.done
	return t.result
}

func (t *turn) Load() sandbox.Load {
	if ended(t) {
		return sandbox.Load{}
	}
	load := t.Instance.Load() // its kills are this turn's: a sandbox that had one is not passed on
	load.CPU = t.used().CPU
	return load
}

// mountWarner is a sandbox that may lack some of the file systems below its mounts.
type mountWarner interface{ MountWarning() string }

var _ mountWarner = (*sandbox.Sandbox)(nil)
