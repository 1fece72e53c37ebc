package e2b

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/workspace"
)

// This file tells a program what its sandbox has lost. A call may wait for the sandbox to start
// again, so the check comes after the sandbox has accepted a session, and before that does anything.

// tellTimeout bounds the record of a warning, which holds up a command's output.
const tellTimeout = 5 * time.Second

// stopWarning is for a command that exited by itself during a stop, which may be a clean shutdown.
const stopWarning = "the sandbox was stopped or moved while the command ran, so its work may be incomplete"

// The metadata by which a program learns what its sandbox has lost. The SDKs pass on no other
// field, and no header.
const (
	keyRolledBack    = labelPrefix + "rolled-back-at"
	keyProcessesLost = labelPrefix + "processes-lost-at"
	keyPause         = workspace.PauseLabel // no loss, since the program asked for it
)

func (s *sandbox) addLosses(w *client.Workspace) {
	for key, at := range map[string]*time.Time{keyRolledBack: w.RolledBackAt, keyProcessesLost: w.ProcessesLostAt} {
		if at != nil {
			s.Metadata[key] = at.UTC().Format(time.RFC3339Nano)
		}
	}
	pause := labelsOf(w)[keyPause]
	pausedAt, _ := time.Parse(time.RFC3339Nano, pause)
	if pausedAt.After(w.CreatedAt) { // a fork has the labels of its source
		s.Metadata[keyPause] = pause
	}
}

// dropLosses lets a program replace a sandbox by one with the same metadata.
func (n *newSandbox) dropLosses() {
	delete(n.Metadata, keyRolledBack)
	delete(n.Metadata, keyProcessesLost)
	delete(n.Metadata, keyPause)
}

// loss is what a sandbox has lost since its program was last told.
type loss struct {
	fsm.TellWorkspaceLosses
	onLoss   workspace.OnLoss
	rollback fsm.Rollback
}

func (l *loss) fails() bool { return l != nil && l.onLoss != workspace.WarnOnLoss }

func (l *loss) String() string {
	var parts []string
	if l.Losses.FilesAt != 0 && l.rollback.SavedAt != 0 {
		parts = append(parts, "changes to its files after "+workcopy.FormatTime(l.rollback.SavedAt)+" may be missing")
	} else if l.Losses.FilesAt != 0 {
		parts = append(parts, "recent changes to its files may be missing")
	}
	if l.Losses.ProcessesAt != 0 {
		parts = append(parts, "its background processes, the variables of its code contexts and /dev/shm are gone")
	}
	at := workcopy.FormatTime(max(l.Losses.FilesAt, l.Losses.ProcessesAt))
	return "the cluster interrupted this sandbox at " + at + " and restarted it: " + strings.Join(parts, ", and ")
}

// lossWatch is what the sessions of one call have found.
type lossWatch struct {
	mu     sync.Mutex
	onLoss workspace.OnLoss
	untold *loss
	warned fsm.LossTimes // by this call, whether or not the state knows
}

// errLoss stands for a call's untold loss inside the workspace API. The client does not retry a conflict.
var errLoss = pipeline.Errorf(client.CodeConflict, "the sandbox has lost files or processes")

// admit implements sessions.Options.Admit. Once it has refused a session, it refuses the rest.
func (lw *lossWatch) admit(w fsm.WorkspaceRecord) error {
	lw.mu.Lock()
	defer lw.mu.Unlock()
	lw.onLoss = workspace.OnLossOf(w.Spec())
	if times := w.UntoldLosses().Except(lw.warned); times != (fsm.LossTimes{}) {
		tell := fsm.TellWorkspaceLosses{Key: w.Key(), CreatedAt: w.CreatedAt, Losses: times}
		lw.untold = &loss{tell, lw.onLoss, w.State.Rollback}
	}
	if lw.untold.fails() {
		return errLoss
	}
	return nil
}

// found returns nil if there is nothing to tell.
func (lw *lossWatch) found() *loss {
	lw.mu.Lock()
	defer lw.mu.Unlock()
	return lw.untold
}

// strict reports whether a loss would fail the call.
func (lw *lossWatch) strict() bool {
	lw.mu.Lock()
	defer lw.mu.Unlock()
	return lw.onLoss != "" && lw.onLoss != workspace.WarnOnLoss
}

// watchLosses makes the calls with ctx look for a loss.
func (c *call) watchLosses(ctx context.Context) context.Context {
	options := sessions.OptionsOf(ctx)
	options.Admit = c.losses.admit
	return sessions.WithOptions(ctx, options)
}

func withoutLossWatch(ctx context.Context) context.Context {
	options := sessions.OptionsOf(ctx)
	options.Admit = nil
	return sessions.WithOptions(ctx, options)
}

// warnOfLoss writes a loss that the call has found to a command's or a cell's stderr.
func (c *call) warnOfLoss(ctx context.Context, write func(text string) error) {
	l := c.losses.found()
	if l == nil || write("holdfast: "+l.String()+"\n") != nil {
		return
	}
	c.losses.mu.Lock()
	c.losses.untold = nil
	c.losses.warned = l.Losses
	c.losses.mu.Unlock()
	c.recordTold(ctx, l)
}

// failForLoss returns the error of a call that was refused for a loss, or nil. The loss counts as
// told only if the program gets that error, which it may not from a stream or a signed URL.
func (c *call) failForLoss(ctx context.Context) error {
	l := c.losses.found()
	if !l.fails() {
		return nil
	}
	advice := "This call was not carried out; later ones use the sandbox as it is now."
	if l.onLoss == workspace.FailAlwaysOnLoss {
		advice = "Create a new sandbox."
	} else if !IsSignedURL(c.r) {
		c.recordTold(ctx, l)
	}
	return refuse(http.StatusConflict, l.String()+". "+advice)
}

// recordTold is part of the call, so the caller needs no right to update workspaces.
func (c *call) recordTold(ctx context.Context, l *loss) {
	if ctx.Err() != nil { // the caller has left
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	_, _ = c.host.Propose(ctx, c.Caller.Principal, fsm.CmdTellWorkspaceLosses, l.TellWorkspaceLosses) // otherwise the next call tells again
}

// lossUnder returns the loss that may have ended a process, or nil. A node that stops a sandbox signals
// its processes, and their results look like any other. It takes no session until the sandbox has restarted.
func (c *call) lossUnder(ctx context.Context) (*loss, error) {
	_, err := c.API.Processes(ctx, c.Sandbox)
	c.losses.mu.Lock()
	defer c.losses.mu.Unlock()
	l := c.losses.untold
	c.losses.untold = nil                    // nobody may be reading the stream, so it is left to the next call
	if l != nil || client.IsForbidden(err) { // a key's scopes may allow only commands
		err = nil
	}
	return l, err
}
