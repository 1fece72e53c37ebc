package pressure

import (
	"errors"
	"time"

	"holdfast/node/internal/work/workspace/lifecycle"
)

// This file decides which workspaces can make way for a task without losing anything.

// failedToEnd reports whether the last ending could not store the workspace's files or processes.
func (w Workspace) failedToEnd() bool {
	return w.Failure != nil && !errors.Is(w.Failure, lifecycle.ErrInUse)
}

// holdsOnlyFiles is false in the short gap between two commands.
func (w Workspace) holdsOnlyFiles(now time.Time) bool {
	unused := w.Sessions == 0 && min(now.Sub(w.UsedAt), now.Sub(w.ProcessesAt)) >= IdleBeforeSleep
	return unused && w.Work == Nothing && !w.Leftovers
}

// Fragile reports whether stopping a running workspace would cost it its processes or Leftovers, or would fail.
func (w Workspace) Fragile(now time.Time) bool {
	switch {
	case w.Closed():
		return false
	case w.failedToEnd() && now.Before(w.SleepAfter):
		return true
	}
	return !w.CanKeepMemory && !w.holdsOnlyFiles(now)
}

// UnusedFor returns for how long nobody has used a running workspace. A start counts as a use, unless the leader has resumed it.
func (w Workspace) UnusedFor(now time.Time) time.Duration {
	switch {
	case w.Sessions > 0 || w.Work == InCall:
		return 0
	case w.Resumed:
		return now.Sub(w.UsedAt)
	}
	return min(now.Sub(w.UsedAt), now.Sub(w.Since))
}

// DisplacementCost orders the workspaces that are not fragile.
func (w Workspace) DisplacementCost() uint8 {
	if w.Closed() {
		return 0
	}
	return 1 + 2*uint8(w.Work) + uint8(min(w.Sessions, 1))
}

// Displacement is how a workspace makes way for a task.
type Displacement uint8

// The values of Displacement.
const (
	Stays Displacement = iota // for now
	Stops                     // with its files only
	SleepsBetweenCalls
	SleepsAtOnce
)

// Displace decides about a workspace for which a task has waited since a time. serves says that a
// sleep would cut sessions, such as connections to its ports.
func (w Workspace) Displace(since, now time.Time, serves bool) Displacement {
	justStarted := now.Sub(w.Since) < IdleBeforeSleep // whoever started it has yet to use it
	waited := now.Sub(since)
	switch {
	case w.State != lifecycle.Running || justStarted || now.Before(w.SleepAfter) || w.Fragile(now):
		return Stays
	case !w.CanKeepMemory, w.failedToEnd() && w.holdsOnlyFiles(now):
		return Stops
	case waited >= CallWait, w.Lull && waited >= lullWait:
		return SleepsAtOnce
	case serves:
		return Stays
	}
	return SleepsBetweenCalls
}
