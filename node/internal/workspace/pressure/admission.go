package pressure

import (
	"cmp"
	"slices"
	"time"

	"holdfast/node/internal/workspace/lifecycle"
)

const (
	// StartShare is the part of the available memory up to which a start need not wait. It is
	// above scheduler.FullShare, so that most starts find the space already made.
	StartShare = 0.9
	// A start waits this long for a workspace to become idle, or for one to finish stopping.
	// It then goes ahead, and the namespace that holds most gives way: see ToEvict.
	idleWait     = 5 * time.Second
	stoppingWait = 30 * time.Second

	// GuestBytes is what gVisor itself takes for a small sandbox.
	GuestBytes = 32 << 20
)

// Admission is the decision about a start that waits for memory.
type Admission struct {
	Admit bool
	Sleep []Workspace // to make space for it
}

func (n Node) holders() []Workspace {
	return n.where(func(w Workspace) bool { return w.State >= lifecycle.Starting })
}

// IsNext reports whether a waiting start is the oldest of the namespace that holds least.
func (n Node) IsNext(start Workspace) bool {
	held := holdingsOf(n.holders())
	next := slices.MinFunc(n.inState(lifecycle.Waiting), func(a, b Workspace) int {
		return cmp.Or(cmp.Compare(held[a.Namespace], held[b.Namespace]), a.Since.Compare(b.Since))
	})
	return next.Task == start.Task
}

// Promised returns the memory of the starts that have been admitted.
func (n Node) Promised() int64 { return bytesOf(n.inState(lifecycle.Starting)) }

// Decide says whether a waiting start may go ahead, and which workspaces should sleep for it.
func (n Node) Decide(start Workspace) Admission {
	needed := bytesOf(n.holders()) + start.Bytes
	comfortable := PartOf(n.Available, StartShare)
	if needed <= comfortable {
		return Admission{Admit: true}
	}
	space := comfortable - n.Promised() - start.Bytes
	idle := chooseVictims(n.inState(lifecycle.Running), space, func(w Workspace) bool { return w.IdleFor(n.Now) >= idleBeforeYield })
	waited := min(n.Now.Sub(start.Since), n.Now.Sub(n.AdmittedAt))
	if len(idle) > 0 || bytesOf(n.where(Workspace.Leaving)) > 0 {
		return Admission{Admit: waited >= stoppingWait, Sleep: idle}
	}
	mayFree := n.Promised() > 0 || slices.ContainsFunc(n.Workspaces, func(w Workspace) bool { return w.CanKeepMemory })
	return Admission{Admit: needed <= n.Available || !mayFree || waited >= idleWait}
}
